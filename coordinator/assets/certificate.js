// Steps 1 to 6 of formats.md, section 9, in their order.
import { Unavailable, checkInclusion, demand, step } from "./crypto.js";
import { verifyDecision } from "./decision.js";
import { checkLine, parseProof } from "./formats.js";

/** Checks a head's origin and that enough of the charter's coordinators cosigned it. */
export async function verifyHead(head, charter) {
  await step("origin", () => demand(head.origin === charter.origin, `the log is ${head.origin}, not ${charter.origin}`));
  await step("cosignatures", async () => {
    const [keys, cosigners] = [[...charter.coordinators, ...charter.logKeys], new Set()];
    let newest = 0n;
    for (const line of head.lines) {
      const key = keys.find((known) => known.keyId === line.keyId);
      const time = key === undefined ? null : await checkLine(key, line, head.text);
      if (time !== null) cosigners.add(key.name);
      if (time !== null && time > newest) newest = time;
    }
    const found = cosigners.size;
    demand(found >= charter.threshold, `${found} coordinators of the charter cosigned, but ${charter.threshold} are needed`);
    if (newest > (BigInt(Date.now()) + charter.skew) / 1000n) {
      throw new Unavailable("a cosignature is dated after this computer's clock");
    }
  });
}

/** Steps 1 to 4: verifies that the coordinators certified the entry in a tlog-proof file. */
export async function verifyProof(file, chain) {
  const proof = await step("parse", () => parseProof(file));
  const { entry, index, path, head } = proof;
  await step("origin", () => demand(index < head.size, `entry ${index} is beyond the log's ${head.size} entries`));
  await verifyHead(head, chain.at(head.size));
  await step("inclusion", () => checkInclusion(entry, index, path, head));
  return proof;
}

/** Verifies the certificate of a decision. Returns the decision with its index and head. */
export async function verifyCertificate(file, chain) {
  const { entry, index, head } = await verifyProof(file, chain);
  return { ...(await verifyDecision(entry, chain.at(index))), index, head };
}
