// Encodings, SHA-256, the RFC 6962 Merkle tree and strict Ed25519, on top of WebCrypto.

/** A failed check. `step` names it, and `index` is the log entry if one is to blame. */
export class Invalid extends Error {}

/** A check that could not be made, which says nothing about the data. */
export class Unavailable extends Error {}

export function demand(condition, message) {
  if (!condition) throw new Invalid(message);
}

/** Runs `check`, and names the step in a failure that has none yet. */
export async function step(name, check) {
  try {
    return await check();
  } catch (error) {
    if (error instanceof Invalid) error.step ??= name;
    throw error;
  }
}

export const bytesOf = (text) => new TextEncoder().encode(text);
export const toHex = (bytes) => Array.from(bytes, (b) => b.toString(16).padStart(2, "0")).join("");
export const toBase64 = (bytes) => btoa(String.fromCharCode(...bytes));

/** Decodes UTF-8 without any repair, so that encoding the text again gives the same bytes. */
export function textOf(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    throw new Invalid("the bytes are not UTF-8");
  }
}

/** Decodes padded, canonical base64. */
export function fromBase64(text) {
  demand(text.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(text), "invalid base64");
  const binary = atob(text);
  demand(btoa(binary) === text, "base64 that is not canonical");
  const bytes = new Uint8Array(binary.length);
  for (let at = 0; at < bytes.length; at++) bytes[at] = binary.charCodeAt(at);
  return bytes;
}

export async function sha256(...parts) {
  const joined = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    joined.set(part, at);
    at += part.length;
  }
  return new Uint8Array(await crypto.subtle.digest("SHA-256", joined));
}

export const digestOf = async (text) => `sha256:${toHex(await sha256(bytesOf(text)))}`;

// Tree hashes are kept in base64, so that `===` compares them. Sizes and indexes are BigInts.

export function treeHash(text) {
  demand(fromBase64(text).length === 32, "a hash does not have 32 bytes");
  return text;
}

export const leafHash = async (entry) => toBase64(await sha256([0], entry));
const nodeHash = async (left, right) => toBase64(await sha256([1], fromBase64(left), fromBase64(right)));

/** Follows `path` up from node `first` of a level that ends with node `last` (RFC 9162, 2.1.3.2). */
async function climb(hash, first, last, path) {
  let [at, end, root, prefix] = [first, last, hash, hash];
  for (const sibling of path) {
    demand(end > 0n, "the proof is too long");
    if (at % 2n === 1n || at === end) {
      [root, prefix] = await Promise.all([nodeHash(sibling, root), nodeHash(sibling, prefix)]);
      while (at % 2n === 0n && at !== 0n) [at, end] = [at / 2n, end / 2n];
    } else {
      root = await nodeHash(root, sibling);
    }
    [at, end] = [at / 2n, end / 2n];
  }
  demand(end === 0n, "the proof is too short");
  return { root, prefix };
}

export async function checkInclusion(entry, index, path, head) {
  const { root } = await climb(await leafHash(entry), index, head.size - 1n, path);
  demand(root === head.root, `entry ${index} does not lead to the signed root`);
}

/** Checks that the tree `newer` extends the smaller tree `older` (RFC 9162, 2.1.4.2). */
export async function checkConsistency(older, newer, proof) {
  const isComplete = (older.size & (older.size - 1n)) === 0n;
  const [start, ...path] = isComplete ? [older.root, ...proof] : proof;
  demand(proof.length > 0, "the proof is empty");
  let [at, end] = [older.size - 1n, newer.size - 1n];
  while (at % 2n === 1n) [at, end] = [at / 2n, end / 2n];
  const { root, prefix } = await climb(start, at, end, path);
  demand(
    root === newer.root && prefix === older.root,
    `the log of ${newer.size} entries does not extend the one of ${older.size}: it was rewritten`,
  );
}

/** Computes the root of a log that is read from its first entry on. */
export class Frontier {
  size = 0n;
  #peaks = [];

  async append(hash) {
    let peak = hash;
    for (let full = this.size; full % 2n === 1n; full /= 2n) peak = await nodeHash(this.#peaks.pop(), peak);
    this.#peaks.push(peak);
    this.size += 1n;
  }

  async root() {
    let root = this.#peaks.at(-1);
    for (const peak of this.#peaks.slice(0, -1).reverse()) root = await nodeHash(peak, root);
    return root;
  }
}

// WebCrypto accepts weak keys and signatures whose R has small order. Quorate refuses both, so the
// arithmetic below checks them. It handles public data only.

const P = 2n ** 255n - 19n;
const ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;
const D = 37095705934669439343138083508754565189542113879843219016388785533085940283555n;
const ORDER_8_Y = 0x05fc536d880238b13933c6d305acdfd5f098eff289f4c345b027b2c28f95e826n;
const SMALL_ORDER_Y = [0n, 1n, P - 1n, ORDER_8_Y, P - ORDER_8_Y];

const littleEndian = (bytes) => BigInt(`0x${toHex(bytes.slice().reverse())}`);

/** Returns the y of an encoded point, or null if it is not canonical or the point has small order. */
function strongY(bytes) {
  const y = littleEndian(bytes) % 2n ** 255n;
  return y < P && !SMALL_ORDER_Y.includes(y) ? y : null;
}

function power(base, exponent) {
  let result = 1n;
  for (const bit of exponent.toString(2)) result = (result * result * (bit === "1" ? base : 1n)) % P;
  return result;
}

/** Adds two points in extended coordinates (RFC 8032, 5.1.4). Coordinates may be negative. */
function addPoints([x1, y1, z1, t1], [x2, y2, z2, t2]) {
  const [a, b] = [((y1 - x1) * (y2 - x2)) % P, ((y1 + x1) * (y2 + x2)) % P];
  const [c, d] = [(2n * D * t1 * t2) % P, (2n * z1 * z2) % P];
  const [e, f, g, h] = [b - a, d - c, d + c, b + a];
  return [(e * f) % P, (g * h) % P, (f * g) % P, (e * h) % P];
}

/** Returns whether a key is a point of the prime-order subgroup. The sign of x does not matter. */
function isStrongKey(bytes) {
  const y = strongY(bytes);
  if (y === null) return false;
  const square = ((y * y - 1n) * power((D * y * y + 1n) % P, P - 2n)) % P;
  let x = power(square, (P + 3n) / 8n);
  if ((x * x) % P !== square) x = (x * power(2n, (P - 1n) / 4n)) % P;
  if ((x * x) % P !== square) return false;
  const point = [x, y, 1n, (x * y) % P];
  let sum = [0n, 1n, 1n, 0n];
  for (const bit of ORDER.toString(2)) {
    sum = addPoints(sum, sum);
    if (bit === "1") sum = addPoints(sum, point);
  }
  return sum[0] === 0n && (sum[1] - sum[2]) % P === 0n;
}

export async function importPublicKey(bytes) {
  demand(bytes.length === 32 && isStrongKey(bytes), "a public key is weak or not on the curve");
  try {
    return await crypto.subtle.importKey("raw", bytes, "Ed25519", false, ["verify"]);
  } catch {
    throw new Unavailable("this browser has no Ed25519");
  }
}

export async function isSignature(publicKey, signature, text) {
  if (signature.length !== 64 || strongY(signature.subarray(0, 32)) === null) return false;
  if (littleEndian(signature.subarray(32)) >= ORDER) return false;
  return await crypto.subtle.verify("Ed25519", publicKey, signature, bytesOf(text));
}
