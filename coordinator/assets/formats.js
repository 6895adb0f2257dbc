// Strict parsers for the signed texts, notes, checkpoints and proofs of docs/reference/formats.md.
import { bytesOf, demand, fromBase64, importPublicKey, isSignature, sha256, toHex, treeHash } from "./crypto.js";

const U63_MAX = 2n ** 63n - 1n;
export const LABEL = "[a-z0-9][a-z0-9._-]{0,62}";
export const NAME = "[a-z0-9./:_-]{1,200}";
export const WORD = "[!-~]{1,200}";
export const DIGEST = "sha256:[0-9a-f]{64}";
export const ENTRY_BYTES_MAX = 65535;

const patterns = new Map();

/** Returns whether all of `text` matches the source of a regular expression. */
export function matches(pattern, text) {
  if (!patterns.has(pattern)) patterns.set(pattern, new RegExp(`^(?:${pattern})$`));
  return text !== undefined && patterns.get(pattern).test(text);
}

// A value's parser returns null for invalid text.

export const like = (pattern) => (text) => (matches(pattern, text) ? text : null);

export function u63(text, min = 0n) {
  const value = matches("0|[1-9][0-9]{0,18}", text) ? BigInt(text) : -1n;
  return value >= min && value <= U63_MAX ? value : null;
}

export const positive = (text) => u63(text, 1n);
export const instant = (text) => u63(text, 10n ** 12n);

/** Splits an origin into its network, the number of its incarnation, and its salt. */
export function splitOrigin(text) {
  const [, network, counter, salt] = /^([a-z0-9./:_-]{1,120})\/([0-9]+)-([0-9a-f]{32})$/.exec(text) ?? [];
  return positive(counter) === null ? null : { network, incarnation: BigInt(counter), salt };
}

export const originText = (text) => (splitOrigin(text) === null ? null : text);

/**
 * Parses a statement. `grammar` maps each key, in order, to the parser of its one line, or to
 * `[parser, min, max]` for repeated lines, which must ascend.
 */
export function parseStatement(text, kind, grammar) {
  demand(/^[\n -~]*\n$/.test(text), `the ${kind} is not printable ASCII`);
  const lines = text.slice(0, -1).split("\n");
  demand(lines[0] === `quorate-${kind}/v1`, `the text is not of the kind ${kind}`);
  const fields = {};
  let at = 1;
  for (const [key, rule] of Object.entries(grammar)) {
    const [parse, min, max] = Array.isArray(rule) ? rule : [rule, 1, 1];
    const values = [];
    for (; lines[at]?.startsWith(`${key} `); at++) {
      const value = parse(lines[at].slice(key.length + 1));
      const fits = lines[at].length <= 1024 || key === "reason";
      demand(value !== null && fits, `line ${at + 1} of the ${kind} has an invalid ${key}`);
      demand(values.length === 0 || lines[at - 1] < lines[at], `the ${key} lines of the ${kind} do not ascend`);
      values.push(value);
    }
    demand(values.length >= min && values.length <= max, `the ${kind} has ${values.length} ${key} lines`);
    fields[key] = Array.isArray(rule) ? values : values[0];
  }
  demand(at === lines.length, `line ${at + 1} of the ${kind} is unexpected`);
  return fields;
}

/** Splits an entry at its empty lines. Each block keeps its last line feed. */
export function splitBlocks(text) {
  demand(text.endsWith("\n"), "the last line has no line feed");
  return text.slice(0, -1).split("\n\n").map((block) => `${block}\n`);
}

export function parseSignatureLines(block, max) {
  const lines = block.split("\n");
  demand(lines.pop() === "" && lines.length >= 1 && lines.length <= max, `a note needs 1 to ${max} signature lines`);
  return lines.map((line) => {
    const [, name, encoded] = /^— ([^\p{White_Space}+]+) (\S+)$/u.exec(line) ?? [];
    demand(name !== undefined && [...name].every((it) => it > " "), "a signature line is malformed");
    const bytes = fromBase64(encoded);
    demand(bytes.length > 4, `the signature of ${name} is empty`);
    return { name, keyId: `${name} ${toHex(bytes.subarray(0, 4))}`, payload: bytes.subarray(4) };
  });
}

export function parseNote(note) {
  const split = note.lastIndexOf("\n\n");
  demand(split >= 0, "a note has no signatures");
  return { text: note.slice(0, split + 1), lines: parseSignatureLines(note.slice(split + 2), 64) };
}

export const NOTE_KEY = 1;
export const COSIGNING_KEY = 4;
const loadedKeys = new Map();

/** Loads a verifier key, `name+id+base64(type, public key)`. Equal texts give the same object. */
export async function loadKey(vkey) {
  if (!loadedKeys.has(vkey)) {
    const [, name, id, encoded] = /^([^+]*)\+([0-9a-f]{8})\+(.*)$/.exec(vkey) ?? [];
    demand(matches(NAME, name), "a verifier key is malformed");
    const bytes = fromBase64(encoded);
    const hash = await sha256(bytesOf(`${name}\n`), bytes);
    demand(toHex(hash.subarray(0, 4)) === id, `the id of the key ${name} is wrong`);
    const publicKey = await importPublicKey(bytes.slice(1));
    const key = { name, keyId: `${name} ${id}`, type: bytes[0], point: toHex(bytes.subarray(1)), publicKey };
    if (!loadedKeys.has(vkey)) loadedKeys.set(vkey, key);
  }
  return loadedKeys.get(vkey);
}

/** Verifies one line over `text`. Returns the time of a cosignature, in seconds. */
export async function checkLine(key, line, text) {
  const why = `the signature of ${line.name} is invalid`;
  if (key.type === NOTE_KEY) {
    demand(await isSignature(key.publicKey, line.payload, text), why);
    return null;
  }
  demand(line.payload.length === 72, why);
  const time = BigInt(`0x${toHex(line.payload.subarray(0, 8))}`);
  const signed = `cosignature/v1\ntime ${time}\n${text}`;
  demand(time <= U63_MAX && (await isSignature(key.publicKey, line.payload.subarray(8), signed)), why);
  return time;
}

/** Verifies a note inside a leaf, all of whose lines must be of `keys`. Returns the signers. */
export async function checkSigners({ text, lines }, keys) {
  const signers = lines.map((line, at) => {
    demand(at === 0 || lines[at - 1].keyId < line.keyId, "the signature lines do not ascend");
    const key = keys.find((known) => known.keyId === line.keyId);
    demand(key !== undefined, `${line.name} may not sign this`);
    return key;
  });
  demand(new Set(signers.map((key) => key.point)).size === signers.length, "one key signed twice");
  await Promise.all(signers.map((key, at) => checkLine(key, lines[at], text)));
  return signers;
}

/** Parses a checkpoint with its cosignatures. */
export function parseHead(note) {
  demand(bytesOf(note).length <= ENTRY_BYTES_MAX, "the head is too long");
  const { text, lines } = parseNote(note);
  const [origin, size, root, ...rest] = text.split("\n");
  demand(rest.length === 1 && originText(origin) !== null && u63(size) !== null, "the checkpoint is malformed");
  return { origin, size: BigInt(size), root: treeHash(root), text, lines, note };
}

export const PROOF_HEADER = "c2sp.org/tlog-proof@v1\n";
export const PROOF_BYTES_MAX = 204800;

export function parseProof(file) {
  demand(bytesOf(file).length <= PROOF_BYTES_MAX, "the proof is too long");
  const split = file.indexOf("\n\n");
  demand(file.startsWith(PROOF_HEADER) && split > 0, "the file is not a tlog-proof");
  const [, extra, position, ...path] = file.slice(0, split).split("\n");
  demand(extra?.startsWith("extra "), "the proof holds no entry");
  const entry = fromBase64(extra.slice("extra ".length));
  const index = position?.startsWith("index ") ? u63(position.slice("index ".length)) : null;
  demand(entry.length > 0 && entry.length <= ENTRY_BYTES_MAX, "the entry is empty or too long");
  demand(index !== null && path.length <= 63, "the index or the path is malformed");
  return { entry, index, path: path.map(treeHash), head: parseHead(file.slice(split + 2)) };
}
