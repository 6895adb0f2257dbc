"""publish.py SEED COUNT ADDRESS…: sends COUNT new events of one key to each relay.

Prints the public key, and fails with the first refusal of each relay.
"""

import hashlib
import json
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from coincurve import PrivateKey
from websockets.sync.client import connect


def event(key: PrivateKey) -> str:
    author = key.public_key_xonly.format().hex()
    date, content = int(time.time()), str(uuid.uuid4())
    signed = json.dumps([0, author, date, 1, [], content], separators=(",", ":"))
    digest = hashlib.sha256(signed.encode()).digest()
    fields = {"pubkey": author, "created_at": date, "kind": 1, "tags": [], "content": content}
    signature = {"id": digest.hex(), "sig": key.sign_schnorr(digest).hex()}
    return json.dumps(["EVENT", fields | signature])


def publish(address: str, events: list[str]) -> str | None:
    with connect(f"ws://{address}", proxy=None) as relay:
        for message in events:
            relay.send(message)
            _, _, is_stored, why = json.loads(relay.recv())
            if not is_stored:
                return f"{address}: {why}"
    return None


def main() -> None:
    seed, count, *addresses = sys.argv[1:]
    key = PrivateKey(bytes([int(seed)]) * 32)
    print(key.public_key_xonly.format().hex())
    events = [event(key) for _ in range(int(count))]
    with ThreadPoolExecutor() as pool:
        refusals = pool.map(lambda address: publish(address, events), addresses)
    sys.exit("\n".join(filter(None, refusals)) or None)


main()
