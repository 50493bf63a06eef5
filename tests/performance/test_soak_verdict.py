"""Tests the judgement of the soak test on synthetic series."""

import unittest
from collections.abc import Callable

from soak_verdict import FAILED, LIMITS, PASSED, TOO_SHORT, Sample, judge

LEVELS: Sample = {
    "private_memory_mb": 90, "backend_mb": 40, "wal_mb": 192, "audit_mb": 3.5, "backup_added_mb": 17,
    "descriptors": 47, "threads": 23, "p50_ms": 1, "p99_ms": 9,
    "writes": 8600, "compactions": 2, "audit_records": 9500, "audit_dropped": 0,
    "revision": 9000, "backup_revision": 9000, "backup_healthy": 1, "backup_restored": 1,
}


def run(rounds: int = 60, **series: Callable[[int], float]) -> list[Sample]:
    """Returns a healthy run, apart from the series that are given as functions of the round."""
    series = {"seconds": lambda at: 61 * at, "backup_mb": lambda at: 20 * (4 + at % 59), **series}
    return [LEVELS | {name: value(at) for name, value in series.items()} for at in range(1, rounds + 1)]


class Verdict(unittest.TestCase):
    def expect(self, samples: list[Sample], code: int, text: str) -> None:
        found, report = judge(samples)
        self.assertEqual(found, code, report)
        self.assertIn(text, report)

    def test_warm_up_rotation_and_noisy_rounds_pass(self) -> None:
        samples = run(
            private_memory_mb=lambda at: 6 * min(at, 15),
            wal_mb=lambda at: 192 + 64 * (at // 7 % 2),
            p99_ms=lambda at: 300 if at > 55 else 9,
        )
        self.expect(samples, PASSED, "PASS")

    def test_stalls_in_most_of_the_last_rounds_fail(self) -> None:
        self.expect(run(p99_ms=lambda at: 300 if at > 52 else 9), FAILED, "p99_ms grew")

    def test_growth_of_any_series_fails(self) -> None:
        for name in LIMITS:
            samples = run()
            for at, sample in enumerate(samples):
                sample[name] *= 1.03**at
            self.expect(samples, FAILED, f"{name} grew")

    def test_slow_leaks_fail(self) -> None:
        self.expect(run(private_memory_mb=lambda at: 90 + 0.4 * at), FAILED, "private_memory_mb grew")
        self.expect(run(descriptors=lambda at: 47 + at // 5), FAILED, "descriptors grew")

    def test_backups_must_expire_every_hour(self) -> None:
        self.expect(run(backup_mb=lambda at: 20 * at), FAILED, "not deleted")
        self.expect(run(150, backup_mb=lambda at: 20 * (at if at < 59 else at - 55)), FAILED, "not deleted")
        self.expect(run(150), PASSED, "PASS")

    def test_one_bad_round_fails_even_a_short_run(self) -> None:
        for name, value in [
            ("audit_records", 8599), ("audit_dropped", 1), ("audit_mb", 0), ("compactions", 0),
            ("backup_revision", 8999), ("backup_healthy", 0), ("backup_restored", 0),
        ]:
            samples = run(3)
            samples[1][name] = value
            self.expect(samples, FAILED, "in round 2")

    def test_a_short_run_does_not_pass(self) -> None:
        for rounds in 0, 29, 59:
            self.expect(run(rounds), TOO_SHORT, "TOO SHORT")
