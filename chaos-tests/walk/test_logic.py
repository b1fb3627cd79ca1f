"""Tests the parts of the walk that need no cluster."""

import unittest
from random import Random

from . import pairs
from .checks import is_promised
from .cluster import format_time
from .model import DAY, History, Model, SetSnapshot
from .shrinking import shrink
from .walker import KINDS


class Logic(unittest.TestCase):
    def test_a_time_has_the_state_that_was_current_or_was_being_committed(self):
        history = History()
        for start, digest in [(0, "a"), (10, "b"), (20, "c")]:
            history.record(start, start + 1, digest)
        self.assertEqual(history.between(5, 5), {"a"})
        self.assertEqual(history.between(10.5, 10.5), {"a", "b"})
        self.assertEqual(history.between(15), {"b", "c"})

    def test_only_the_window_outside_its_gaps_is_promised(self):
        gaps = [{"from": format_time(20), "until": format_time(30)}]
        journal = {"recoverable_from": format_time(10), "recoverable_until": format_time(40), "gaps": gaps}
        self.assertEqual([it for it in (5, 15, 25, 35, 45) if is_promised(journal, it)], [15, 35])

    def test_only_a_repeated_backup_may_replace_a_member_of_a_set(self):
        first, repeated = SetSnapshot(("a", "b"), 0, 1), SetSnapshot(("c", "b"), 0, 40)
        self.assertTrue(Model().is_one_capture(first, repeated))
        self.assertFalse(Model(recoveries={20: set()}).is_one_capture(first, repeated))
        self.assertFalse(Model().is_one_capture(first, SetSnapshot(("c", "b"), 0, 400)))

    def test_a_snapshot_of_a_set_may_count_for_the_day_that_the_catalog_gives_it(self):
        snapshot = SetSnapshot(("a", "b"), DAY - 3600, DAY - 3599)
        self.assertEqual(snapshot.days([DAY - 3601, DAY - 3598]), {0})
        self.assertEqual(snapshot.days([DAY + 3600, DAY + 3600]), {0, 1})

    def test_only_a_snapshot_that_was_gone_before_a_recovery_counts_as_deleted(self):
        model = Model(recoveries={20: {"stored"}})
        self.assertTrue(model.was_deleted("gone", 10))
        self.assertFalse(model.was_deleted("stored", 10))
        self.assertFalse(model.was_deleted("later", 30))

    def test_shrinking_keeps_only_the_steps_that_matter(self):
        def first_failing(candidates):
            return next((it[: it.index("17") + 1] for it in candidates if {"3", "11", "17"} <= set(it)), None)

        self.assertEqual(shrink([str(it) for it in range(40)], first_failing), ["3", "11", "17"])

    def test_preferring_new_pairs_covers_more_than_chance(self):
        def covered(choose):
            done, met, dice = [], set(), Random(1)
            for _ in range(1500):
                earlier = pairs.partners(done, [])
                done.append(choose(earlier, met, dice))
                met |= {(it, done[-1]) for it in earlier}
            return pairs.coverage(KINDS, met)[0]

        preferred = covered(lambda *state: pairs.choose(list(KINDS), *state, set()))
        self.assertGreater(preferred, 1.2 * covered(lambda _, __, dice: dice.choice(list(KINDS))))
        self.assertGreaterEqual(len(KINDS), 40)

    def test_pairs_that_met_in_earlier_walks_are_not_preferred(self):
        elsewhere = {("backup", it) for it in KINDS if it != "crash"}
        chosen = {pairs.choose(list(KINDS), {"backup"}, set(), Random(seed), elsewhere) for seed in range(20)}
        self.assertEqual(chosen, {"crash"})
