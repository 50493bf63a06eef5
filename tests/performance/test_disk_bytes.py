"""Tests the attribution of writes on synthetic traces."""

import unittest

from disk_bytes import BACKEND, METADATA, WAL, ZEROS, Extent, Write, parse_trace, split

BLOCK = 4096


class Attribution(unittest.TestCase):
    def test_writes_are_split_by_file_and_by_their_distance_from_the_last_record(self) -> None:
        # The files are the current segment, a prepared segment and the backend, with ten blocks each.
        extents = [Extent(10 * inode * BLOCK, 10 * (inode + 1) * BLOCK, inode, 0) for inode in (1, 2, 3)]
        blocks = [(10, 18), (10, 12), (11, 13), (21, 30), (38, 41), (0, 2)]
        writes = [Write(30 * BLOCK, 40 * BLOCK, False), *(Write(a * BLOCK, b * BLOCK, True) for a, b in blocks)]
        sums = split(writes, extents, {1: WAL, 2: WAL, 3: BACKEND}, {1: 2 * BLOCK + 100, 2: 0})
        self.assertEqual(dict(sums), {WAL: 5 * BLOCK, ZEROS: 16 * BLOCK, BACKEND: 2 * BLOCK, METADATA: 3 * BLOCK})

    def test_only_writes_between_the_syncs_are_measured(self) -> None:
        trace = """block_bio_queue: 7,3 WS 0 + 8 [etcd]
            sys_syncfs -> 0x0
            block_bio_queue: 7,3 RM 8 + 8 [etcd]
            block_bio_queue: 7,3 FWFSM 16 + 8 [jbd2/loop3-8]
            sys_syncfs -> 0x0
            block_bio_queue: 7,3 W 24 + 8 [etcd]"""
        self.assertEqual([write for write in parse_trace(trace) if write.measured], [Write(2 * BLOCK, 3 * BLOCK, True)])
