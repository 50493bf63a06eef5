"""Tests the generator of the performance page, and that the published files agree with their data."""

import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import results
from bars import Bar, Chart, draw
from charts import BREADTH, by_server, draw_all, draw_breadth, number
from report import DATA, PASSED, ROOT, SECTIONS, measure, publish
from results import BadResults

STAMP = "- oxetcd: 0.1.0, commit abc, SHA-256 11\n- etcd: 3.7.3, SHA-256 22\n- Machine: 2 cores\n"


class Tables(unittest.TestCase):
    def test_a_step_becomes_a_command_without_local_paths(self) -> None:
        output = "\n=== [7 s] disks -oxetcd /a/oxetcd -etcd b/etcd -rounds 2\n\n| A |\n"
        expected = '```sh\ndisks -oxetcd "$OXETCD" -etcd "$ETCD" -rounds 2\n```\n\n| A |'
        self.assertEqual(results.from_output(output), expected)

    def test_a_row_has_the_titles_of_its_own_table_and_must_be_unique(self) -> None:
        text = "| A | B |\n|---|---|\n| x | 1 |\n| x | 2 |\n\n| C | A |\n|---|--:|\n|  | y |"
        self.assertEqual(results.row(text, {"A": "y"}), {"A": "y", "C": ""})
        self.assertRaisesRegex(BadResults, "found 2", results.row, text, {"A": "x"})
        self.assertRaisesRegex(BadResults, "found 0", results.row, text, {"A": "z"})

    def test_figures_are_read_in_the_format_of_every_benchmark(self) -> None:
        self.assertEqual([number(cell) for cell in ("1,204 (0.40x)", "1.03, 1.13", "5e-05")], [1204, 1.03, 0.00005])

    def test_a_cell_that_was_not_measured_is_refused(self) -> None:
        for cell in ("?", "-", "", "NaN"):
            self.assertRaisesRegex(BadResults, "expected a figure", number, cell)
        self.assertRaisesRegex(BadResults, "both servers", by_server, "12")


class Bars(unittest.TestCase):
    def test_lengths_are_in_proportion_within_the_chart_or_the_group(self) -> None:
        groups = {
            "a < b": [Bar("oxetcd", 1, ""), Bar("etcd", 4, "")],
            "c": [Bar("oxetcd", 2, "")],
            "d": [Bar("etcd", 0, "")],
        }
        for has_one_scale, shares in [(True, [0.25, 1, 0.5, 0]), (False, [0.25, 1, 1, 0])]:
            svg = ElementTree.fromstring(draw(Chart("", "", groups, has_one_scale), ""))
            _card, *lengths = (float(shape.attrib["width"]) for shape in svg.findall("{*}rect"))
            self.assertEqual([round(length / max(lengths), 2) for length in lengths], shares)

    def test_ratios_are_those_of_the_larger_size_and_the_highest_comes_first(self) -> None:
        table = "| Case | Ratio |\n|---|--:|\n| a | 0.9→0.25 |\n| b | 0.5 |\n| c | 1→5 |\n\n| Other |\n|---|\n| d |"
        svg = ElementTree.fromstring(draw_breadth(STAMP + table))
        _card, *lengths = (float(shape.attrib["width"]) for shape in svg.findall("{*}rect"))
        self.assertEqual([round(length / lengths[1], 2) for length in lengths], [2.5, 1, 0.5])
        self.assertIn("→ 5.00", [text.text for text in svg.findall("{*}text")])


class Published(unittest.TestCase):
    def test_the_charts_are_drawn_from_the_data_file(self) -> None:
        sections = results.decode(DATA.read_text(encoding="utf-8"))
        charts = {chart.name: chart.read_text(encoding="utf-8") for chart in DATA.parent.glob("*.svg")}
        self.assertEqual(sorted(sections.keys() - {BREADTH}), SECTIONS)
        self.assertEqual(charts, draw_all(sections))

    def test_the_page_and_the_readme_name_the_measured_commit(self) -> None:
        sections = results.decode(DATA.read_text(encoding="utf-8"))
        manual = "docs/reference/performance.md"
        for page, names in [("README.md", SECTIONS), (manual, SECTIONS), (manual, [BREADTH])]:
            stamp = results.common_stamp({name: sections[name] for name in names})
            commit = stamp["oxetcd"].split(", ")[1].removeprefix("commit ")
            self.assertIn(commit, (ROOT / page).read_text(encoding="utf-8"), page)


class Files(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.output = self.directory / "keys.md"

    def measure(self, command: str) -> None:
        server = self.directory / "server"
        server.write_text("#!/bin/sh\necho etcd Version: 3.7.3\n")
        server.chmod(0o755)
        measure([command], str(server), str(server), self.output)

    def test_an_output_has_a_stamp_and_does_not_outlive_a_failed_measurement(self) -> None:
        self.measure("echo 12")
        self.assertRegex(results.common_stamp({"keys": self.output.read_text()})["etcd"], r"^3.7.3, SHA-256 \w{12}$")

        self.assertRaises(subprocess.CalledProcessError, self.measure, "false | cat")
        self.assertRaisesRegex(BadResults, "a binary changed", self.measure, 'echo >>"$ETCD"')
        self.assertFalse(self.output.exists())

    def test_another_binary_or_machine_is_refused_and_nothing_is_written(self) -> None:
        data = self.directory / "results.md"
        before = results.encode(dict.fromkeys(SECTIONS, STAMP))
        data.write_text(before)

        for output, message in [
            (STAMP.replace("11", "33"), 'differ in "oxetcd"'),
            (STAMP.replace("22", "33"), 'differ in "etcd"'),
            (STAMP.replace("2 cores", "4 cores"), 'differ in "Machine"'),
            (STAMP + STAMP.replace("11", "33"), 'differ in "oxetcd"'),
            ("", "keys has no line"),
        ]:
            self.output.write_text(output + PASSED)
            self.assertRaisesRegex(BadResults, message, publish, [self.output], data)
            self.assertEqual(data.read_text(), before)

    def test_breadth_may_be_from_another_binary_than_the_other_sections(self) -> None:
        data = self.directory / "results.md"
        data.write_text(DATA.read_text(encoding="utf-8"), encoding="utf-8")
        output = self.directory / f"{BREADTH}.md"
        output.write_text(STAMP + "\n| Case | Ratio |\n|---|--:|\n| a | 0.5 |\n" + PASSED)

        publish([output], data)
        self.assertIn("(abc)", data.with_name("breadth.svg").read_text(encoding="utf-8"))
        self.assertNotIn("(abc)", data.with_name("cost.svg").read_text(encoding="utf-8"))

    def test_results_of_another_congestion_control_are_refused(self) -> None:
        sections = {}
        for name in ("cubic", "bbr"):
            with mock.patch("network.CONGESTION_CONTROL", name):
                self.measure("echo 12")
            sections[name] = self.output.read_text()
        self.assertRaisesRegex(BadResults, 'differ in "Machine"', results.common_stamp, sections)

    def test_a_run_that_failed_or_did_not_finish_is_refused(self) -> None:
        for ending in ("", "\nExit code: 1\n"):
            self.output.write_text(STAMP + ending)
            self.assertRaisesRegex(BadResults, "failed or did not finish", publish, [self.output], self.directory / "new.md")

    def test_all_sections_are_required(self) -> None:
        self.output.write_text(STAMP + PASSED)
        self.assertRaisesRegex(BadResults, "expected the sections", publish, [self.output], self.directory / "new.md")
