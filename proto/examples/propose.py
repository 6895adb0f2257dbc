"""Proposes an action, checks and approves its text, and follows it to its outcome.

It exits with 0 if the action was effective. docs/how-to/use-the-api.md says how to generate the
package quorate.v1.
"""

import argparse
import hashlib
import re
import sys
import time
import uuid
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar
from urllib.parse import unquote

import grpc
from quorate.v1 import (
    log_pb2,
    log_pb2_grpc,
    proposal_pb2,
    proposal_pb2_grpc,
    vote_pb2,
    vote_pb2_grpc,
)
from validator import approval

T = TypeVar("T")

# Seconds for one attempt. It also ends a watch at a coordinator that hangs.
TIMEOUT = 30
# Seconds for which attempts may fail in a row.
PATIENCE = 120
# OUT_OF_RANGE comes from a coordinator whose log is still too short for a watch.
TRY_ANOTHER = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.OUT_OF_RANGE,
)
WAITING = (proposal_pb2.PROPOSAL_STATE_OPEN, proposal_pb2.PROPOSAL_STATE_APPROVED)
UNDER_WAY = (
    log_pb2.DECISION_STATE_DECIDED,
    log_pb2.DECISION_STATE_CERTIFIED,
    log_pb2.DECISION_STATE_EXECUTING,
    log_pb2.DECISION_STATE_INCONCLUSIVE,
    log_pb2.DECISION_STATE_CONTINUED,
)


class Coordinators:
    """Calls one coordinator, and the next one when it fails. None of them needs to be the leader."""

    def __init__(self, identity: Path, addresses: list[str]) -> None:
        files = [(identity / name).read_bytes() for name in ("ca.pem", "tls.key", "tls.pem")]
        credentials = grpc.ssl_channel_credentials(*files)
        self.channels = [grpc.secure_channel(address, credentials) for address in addresses]
        self.heard = time.monotonic()

    def call(self, attempt: Callable[[grpc.Channel], T | None]) -> T:
        """Repeats an attempt until it returns a result."""
        self.heard = time.monotonic()
        while True:
            try:
                if (result := attempt(self.channels[0])) is not None:
                    return result
            except grpc.RpcError as error:
                if error.code() not in TRY_ANOTHER or time.monotonic() > self.heard + PATIENCE:
                    raise
            self.channels.append(self.channels.pop(0))
            time.sleep(0.2)


def check(request: proposal_pb2.BuildProposalRequest, text: str, signer: str) -> str | None:
    """Returns the part of a proposal's text that is not what the request asks for, if there is one.

    A vote signs the digest of this text. The other fields of a response are one coordinator's word.
    """
    lines: dict[str, list[str]] = defaultdict(list)
    for line in text.splitlines()[1:]:
        key, rest = line.split(" ", 1)
        lines[key].append(rest)

    # `value KEY TEXT` is percent-encoded, and goes on in `value KEY.2 TEXT` if it is long.
    parts: dict[str, dict[int, str]] = defaultdict(dict)
    params = set()
    for param in lines["param"]:
        if value := re.fullmatch(r"value (\w+)(?:\.(\d+))? ?(.*)", param):
            parts[value[1]][int(value[2] or 1)] = value[3]
        elif not param.startswith("rollback "):  # Each executor computes that digest for itself.
            params.add(param)
    values = {key: unquote("".join(of[at] for at in sorted(of))) for key, of in parts.items()}

    asked = {" ".join([param.key, *param.values]) for param in request.params}
    if request.kind == "run":
        turns = sum(param.key == "turn" for param in request.params)
        defaults = {"ready": len(request.executors), "order": "in-turn" if turns else "together"}
        if turns > 1:
            defaults["work-ms"] = (turns - 1) * 210_000
        named = {param.key for param in request.params}
        asked |= {f"{key} {word}" for key, word in defaults.items() if key not in named}

    # A reason spells other characters than ASCII as their code points: `f\u{fc}r`.
    reason = re.sub(
        r"\\u\{([0-9a-f ]+)\}",
        lambda points: "".join(chr(int(point, 16)) for point in points[1].split()),
        lines["reason"][0],
    )
    network = signer.rsplit("/", 2)[0]
    hosts = {name.rsplit("/", 1)[-1] for name in lines["executor"]}
    is_right = {
        "network": [origin.rsplit("/", 1)[0] for origin in lines["origin"]] == [network],
        "cluster": lines["cluster"] == [request.cluster],
        "kind": lines["kind"] == [request.kind],
        "target": lines["target"] == [request.target],
        "proposer": lines["proposer"] == [signer],
        "executors": not request.executors or hosts == set(request.executors),
        "parameters": params == asked,
        "values": values == dict(request.values),
        "reason": reason == request.reason.strip(),
        "evidence": set(lines["evidence"]) == set(request.evidence),
    }
    return next((part for part, holds in is_right.items() if not holds), None)


def propose(
    coordinators: Coordinators, identity: Path, request: proposal_pb2.BuildProposalRequest
) -> str:
    """Opens and approves a proposal, and returns its id."""
    proposals, votes = proposal_pb2_grpc.ProposalsStub, vote_pb2_grpc.VotesStub
    built = coordinators.call(lambda to: proposals(to).BuildProposal(request, timeout=TIMEOUT))
    text = built.proposal.text
    signer = (identity / "key.pem.vkey").read_text().split("+")[0]
    if part := check(request, text.decode(), signer):
        sys.exit(f"the coordinator changed the proposal's {part}")
    proposal_id = f"sha256:{hashlib.sha256(text).hexdigest()}"

    # A write that is repeated with its request id takes effect at most once.
    opening = proposal_pb2.OpenProposalRequest(text=text, request_id=str(uuid.uuid4()))
    coordinators.call(lambda to: proposals(to).OpenProposal(opening, timeout=TIMEOUT))
    print(f"opened {proposal_id}", flush=True)

    note = approval(identity, proposal_id, text)
    vote = vote_pb2.SubmitVoteRequest(note=note, request_id=str(uuid.uuid4()))
    tally = coordinators.call(lambda to: votes(to).SubmitVote(vote, timeout=TIMEOUT)).tally
    print(f"votes: {tally.have} of {tally.need}", flush=True)
    return proposal_id


def await_end(coordinators: Coordinators, proposal_id: str) -> proposal_pb2.Proposal:
    """Returns the proposal once it has ended, with or without a decision."""
    request = proposal_pb2.WatchProposalsRequest(id=proposal_id)

    def watch(to: grpc.Channel) -> proposal_pb2.Proposal | None:
        for event in proposal_pb2_grpc.ProposalsStub(to).WatchProposals(request, timeout=TIMEOUT):
            coordinators.heard = time.monotonic()
            if event.HasField("proposal") and event.proposal.state not in WAITING:
                return event.proposal
        return None

    return coordinators.call(watch)


def await_outcome(coordinators: Coordinators, proposal: proposal_pb2.Proposal) -> log_pb2.Decision:
    """Prints each change of the proposal's decision, and returns it once it has ended."""
    request = log_pb2.WatchDecisionsRequest(from_index=proposal.leaf_index)

    def watch(to: grpc.Channel) -> log_pb2.Decision | None:
        for event in log_pb2_grpc.LogStub(to).WatchDecisions(request, timeout=TIMEOUT):
            coordinators.heard = time.monotonic()
            # The next attempt resumes here, and misses nothing.
            request.from_index = event.next_index
            decision = event.decision
            if decision.proposal_id == proposal.id:
                state = word(log_pb2.DecisionState.Name(decision.state))
                outcome = f" ({decision.outcome})" if decision.outcome else ""
                print(f"decision {decision.token}: {state}{outcome}", flush=True)
                if decision.state not in UNDER_WAY:
                    return decision
        return None

    return coordinators.call(watch)


def word(state: str) -> str:
    """Turns a name such as DECISION_STATE_EFFECTIVE into `effective`."""
    return state.partition("_STATE_")[2].lower()


def pair(typed: str) -> tuple[str, str]:
    """Splits KEY=VALUE."""
    key, value = typed.split("=", 1)
    return key, value


def main() -> None:
    """Reads the arguments, and takes the action from its proposal to its outcome."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("identity", type=Path, help="the folder with an operator's keys")
    parser.add_argument("coordinators", help="HOST:PORT,HOST:PORT,...")
    parser.add_argument("cluster")
    parser.add_argument("kind")
    parser.add_argument("target")
    parser.add_argument("reason")
    parser.add_argument("values", nargs="*", type=pair, metavar="KEY=TEXT")
    parser.add_argument("--param", action="append", default=[], type=pair, metavar="KEY=WORD")
    parser.add_argument("--executor", action="append", default=[], metavar="HOST")
    arguments = parser.parse_args()
    if arguments.kind == "run" and not arguments.executor:
        parser.error("name each host of a run with --executor, or a faulty coordinator could choose")
    request = proposal_pb2.BuildProposalRequest(
        cluster=arguments.cluster,
        kind=arguments.kind,
        target=arguments.target,
        reason=arguments.reason,
        params=[proposal_pb2.Param(key=key, values=text.split()) for key, text in arguments.param],
        values=dict(arguments.values),
        executors=arguments.executor,
    )
    coordinators = Coordinators(arguments.identity, arguments.coordinators.split(","))
    proposal = await_end(coordinators, propose(coordinators, arguments.identity, request))
    if proposal.state != proposal_pb2.PROPOSAL_STATE_DECIDED:
        sys.exit(f"no decision: {word(proposal_pb2.ProposalState.Name(proposal.state))}")
    decision = await_outcome(coordinators, proposal)
    if decision.state != log_pb2.DECISION_STATE_EFFECTIVE:
        sys.exit(decision.cause or "the action was not effective")


if __name__ == "__main__":
    try:
        main()
    except grpc.RpcError as error:
        sys.exit(f"{error.code().name}: {error.details()}")
