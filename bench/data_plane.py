"""Entry of the data plane's benchmark: what the way from agents to depots promises.

Each bench is a program of its own that writes its samples as JSON; `part` runs and judges them.
"""

import sys

import link
import part
from figures import MIB, Figure, Samples, least_of_ours, ratio_to_best_peer, worst_of_ours

FIGURES = (
    Figure("presence", "packs of which a depot with ten million says whether they are there", "1/s", 100_000, 300_000, least_of_ours, True),
    Figure("presence-all", "the same where all of them are there, not half", "1/s", None, 300_000, least_of_ours, True),
    Figure("presence-start", "until that depot has looked through its folders", "s", None, None, worst_of_ours),
    Figure("presence-memory", "memory of that depot", "bytes", 384 * MIB, None, worst_of_ours),
    Figure("clock-width", "width of the interval of true time on one site, 99 of 100", "ms", None, 20, worst_of_ours),
    Figure("upload", "agent to depot's disk, loopback, one lane, to quinn alone", "MB/s", 0.5, 0.8, ratio_to_best_peer, True),
    Figure("crowd", "64 agents into one depot, together, to one agent alone", "MB/s", None, 0.8, ratio_to_best_peer, True),
    Figure("crowd-share", "64 agents into one depot, the least share of a fair one", "ratio", 0.5, None, least_of_ours, True),
    Figure("day-away", "a 0.1 % day, what a depot 100 ms away adds to it", "round trips", 8, 4),
    Figure("agent-idle", "memory of an agent that has worked and rests", "bytes", 64 * MIB, 32 * MIB, worst_of_ours),
    Figure("agent-at-work", "peak memory of an agent, first backup and days", "bytes", 256 * MIB, 192 * MIB, worst_of_ours),
    Figure("resent", "sent again after a kill in mid-upload, in full packs", "packs", 1, None, worst_of_ours),
    Figure("far", "agent to depot, 100 ms and 1 % loss, to one stream of TLS over TCP", "kB/s", 0.9, None, ratio_to_best_peer, True),
    Figure("far-four", "the same on four lanes, as for long transfers", "kB/s", None, 3, ratio_to_best_peer, True),
    Figure("far-bbr", "the same where the agent goes by BBR", "kB/s", None, 3, ratio_to_best_peer, True),
)


def upload(samples: dict[str, Samples], written: dict) -> None:
    for round_ in written["mb_per_second"]:
        samples["upload"].add(round_["strongroom"])
        samples["upload"].add(round_["quinn"], "quinn")
        samples["crowd"].add(round_["strongroom"], "one agent")
    for crowd in written["crowds"]:
        samples["crowd"].add(crowd["mb_per_second"])
        samples["crowd-share"].add(crowd["least_share"])


def far(samples: dict[str, Samples], written: dict) -> None:
    for round_ in written["kb_per_second"]:
        for figure, controller in (("far", "cubic"), ("far-four", "four"), ("far-bbr", "bbr")):
            samples[figure].ours += round_[controller]
            for rate in round_["tcp"]:
                samples[figure].add(rate, "TLS over TCP")


def presence(samples: dict[str, Samples], written: dict) -> None:
    samples["presence"].ours = written["packs_per_second"]
    samples["presence-all"].ours = [written["all_there"]]
    samples["presence-start"].ours = [written["start_s"]]
    samples["presence-memory"].ours = [written["peak_bytes"]]


def agent(samples: dict[str, Samples], written: dict) -> None:
    samples["day-away"].ours = written["round_trips"]
    samples["clock-width"].ours = [written["clock_width_ms"]]
    samples["agent-idle"].ours = written["idle_bytes"]
    samples["agent-at-work"].ours = written["peak_bytes"]
    samples["resent"].ours = written["packs_resent"]


BENCHES = {
    "agent": part.Bench("", agent),
    "upload": part.Bench("strongroom-depot", upload),
    "presence": part.Bench(
        "strongroom-depot", presence, program="upload", arguments=("--presence", "10000000", "--rounds", "3")
    ),
    "far": part.Bench(
        "strongroom-depot",
        far,
        program="upload",
        arguments=("--far", link.HERE, link.THERE, "--rounds", "5"),
        around=lambda: link.link(round_trip_s=0.1, loss=0.01),
    ),
}

if __name__ == "__main__":
    sys.exit(part.run("data_plane", FIGURES, BENCHES, {}))
