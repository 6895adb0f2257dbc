"""Approves a proposal with a signed vote, lists the decisions, then follows the log until stopped.

Usage: validator.py IDENTITY_DIR PROPOSAL_ID HOST:PORT

docs/how-to/use-the-api.md says how to generate the package quorate.v1.
"""

import base64
import hashlib
import sys
import uuid
from pathlib import Path

import grpc
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from quorate.v1 import (
    log_pb2,
    log_pb2_grpc,
    proposal_pb2,
    proposal_pb2_grpc,
    vote_pb2,
    vote_pb2_grpc,
)


def approval(identity: Path, proposal_id: str, proposal: bytes) -> bytes:
    """Returns the signed note that approves a proposal."""
    # A coordinator could send any text, so check its digest before signing.
    digest = f"sha256:{hashlib.sha256(proposal).hexdigest()}"
    if digest != proposal_id:
        sys.exit(f"the coordinator sent another proposal: {digest}")
    # Your own checks of the proposal go here. Never sign both verdicts for one proposal.
    fields = dict(line.split(" ", 1) for line in proposal.decode().splitlines()[1:])
    vote = (
        f"quorate-vote/v1\norigin {fields['origin']}\nepoch {fields['epoch']}\n"
        f"proposal {digest}\nverdict approve\nexpires {fields['expires']}\n"
    )
    key = load_pem_private_key((identity / "key.pem").read_bytes(), password=None)
    if not isinstance(key, Ed25519PrivateKey):
        sys.exit("key.pem is not an Ed25519 key")
    name, key_id, _ = (identity / "key.pem.vkey").read_text().split("+", 2)
    signature = base64.b64encode(bytes.fromhex(key_id) + key.sign(vote.encode()))
    return f"{vote}\n\N{EM DASH} {name} {signature.decode()}\n".encode()


def main(identity: Path, proposal_id: str, address: str) -> None:
    """Votes, queries and watches at one coordinator, which need not be the leader."""
    files = [(identity / name).read_bytes() for name in ("ca.pem", "tls.key", "tls.pem")]
    channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(*files))

    request = proposal_pb2.GetProposalRequest(id=proposal_id)
    found = proposal_pb2_grpc.ProposalsStub(channel).GetProposal(request, timeout=30)
    note = approval(identity, proposal_id, found.proposal.text)
    # A retry with the same request id takes effect at most once.
    vote = vote_pb2.SubmitVoteRequest(note=note, request_id=str(uuid.uuid4()))
    tally = vote_pb2_grpc.VotesStub(channel).SubmitVote(vote, timeout=30).tally
    print(f"votes: {tally.have} of {tally.need}", flush=True)

    log = log_pb2_grpc.LogStub(channel)
    for decision in log.ListDecisions(log_pb2.ListDecisionsRequest(), timeout=30).decisions:
        print(f"decision {decision.token}: {decision.kind} {decision.target}", flush=True)

    # A stream ends with its connection, after about ten minutes. Resume it with from_index.
    for event in log.WatchLog(log_pb2.WatchLogRequest(from_index=0)):
        if event.HasField("leaf"):
            print(f"leaf {event.leaf.index}: {event.leaf.summary}", flush=True)
        elif event.HasField("head"):
            print(f"certified: {event.head.size} leaves", flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    try:
        main(Path(sys.argv[1]), sys.argv[2], sys.argv[3])
    except grpc.RpcError as error:
        sys.exit(f"{error.code().name}: {error.details()}")
