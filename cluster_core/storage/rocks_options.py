"""RocksDB options of the store and of its column families."""

from __future__ import annotations

from typing import Final

from rocksdict import (
    BlockBasedIndexType,
    BlockBasedOptions,
    Cache,
    DBCompressionType,
    Options,
    SliceTransform,
)

from cluster_core.common import descriptors
from cluster_core.common.ports import DATA, GATHERED, RAFT
from cluster_core.common.types import ID_BYTES

__all__ = [
    "FAMILY_NAMES",
    "FAMILY_OPTIONS",
    "PREFIX_BYTES",
    "WRITE_BUFFER_BYTES_MAX",
    "database_options",
    "table_options",
]

FAMILY_NAMES: Final = {RAFT: "raft", DATA: "data", GATHERED: "gathered"}
PREFIX_BYTES: Final = 3 + ID_BYTES
"""Group, table and id: what all versions of an entity, and all edges of a vertex, share. DATA
has Bloom filters on it, so a look-up opens only the files that know the entity."""

WRITE_BUFFER_BYTES_MAX: Final = 64 << 20
_DATA_BLOCK_BYTES: Final = 4 << 10
"""Larger ones would spare 4 % of the disk, and hold less of what is read in the same cache."""
_RAFT_BLOCK_BYTES: Final = 16 << 10
"""Log entries have a kilobyte or two, resemble each other, and are read in order."""
_GATHERED_BLOCK_BYTES: Final = 64 << 10
_GATHERED_FILES_MAX: Final = 64
_DELETED_SHARE: Final = 0.5
"""A table file in which more of the entries than this delete others is merged with what lies below
it although nobody writes: collected history leaves the disk. Each write deletes a few keys too."""
_MANIFEST_BYTES_MAX: Final = 4 << 20
"""RocksDB starts a new MANIFEST at this size. It bounds the copy that ``inventory.py`` keeps."""


def database_options(write_buffer_bytes: int) -> Options:
    options = Options(raw_mode=True)
    options.create_if_missing(True)
    options.create_missing_column_families(True)
    options.set_max_background_jobs(2)  # one thread that flushes, one that compacts
    options.set_max_file_opening_threads(2)
    options.set_max_open_files(descriptors.for_tables())
    options.set_max_total_wal_size(4 * write_buffer_bytes)
    options.set_bytes_per_sync(1 << 20)  # no burst of dirty pages in front of our own syncs
    options.set_max_manifest_file_size(_MANIFEST_BYTES_MAX)
    options.set_keep_log_file_num(4)
    options.set_max_log_file_size(4 << 20)
    options.set_stats_dump_period_sec(0)
    options.set_stats_persist_period_sec(0)
    return options


def _family_options(cache: Cache, write_buffer_bytes: int, block_bytes: int) -> Options:
    blocks = BlockBasedOptions()
    blocks.set_block_size(block_bytes)
    blocks.set_block_cache(cache)
    blocks.set_bloom_filter(10, False)
    blocks.set_format_version(5)
    # In pieces of 4 KiB: the filter of a whole file takes a megabyte, a shard of the cache has two.
    # With 300,000 edges most reads loaded a filter anew, which took 100 us instead of 5.
    blocks.set_index_type(BlockBasedIndexType.two_level_index_search())
    blocks.set_partition_filters(True)
    blocks.set_pin_top_level_index_and_filter(True)
    blocks.set_cache_index_and_filter_blocks(True)
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(True)
    options = Options(raw_mode=True)
    options.set_block_based_table_factory(blocks)
    options.set_write_buffer_size(write_buffer_bytes)
    options.set_max_write_buffer_number(4)  # writes go on while a full one is flushed
    options.set_level_compaction_dynamic_level_bytes(True)
    options.set_compression_type(DBCompressionType.lz4())
    # Compacting 500,000 edges as a whole takes 4 s of a core with zstd and 2.8 with lz4, for 9 % of
    # the disk, and for 24 % with logs; reads cost the same.
    options.set_bottommost_compression_type(DBCompressionType.zstd())
    options.add_compact_on_deletion_collector_factory(0, 0, _DELETED_SHARE)
    return options


def _raft_options(cache: Cache, write_buffer_bytes: int) -> Options:
    options = _family_options(cache, write_buffer_bytes, _RAFT_BLOCK_BYTES)
    _compress_in_haste(options)  # logs are merged again and again, and then dropped
    return options


def _data_options(cache: Cache, write_buffer_bytes: int) -> Options:
    options = _family_options(cache, write_buffer_bytes, _DATA_BLOCK_BYTES)
    options.set_prefix_extractor(SliceTransform.create_fixed_prefix(PREFIX_BYTES))
    options.set_memtable_prefix_bloom_ratio(0.05)
    options.set_memtable_whole_key_filtering(True)
    # Merged files then begin at the top, and leave the last levels to tables that are ingested. A
    # small store would else have one file at the very bottom that reaches across all partitions.
    options.set_level_compaction_dynamic_level_bytes(False)
    return options


def table_options() -> Options:
    options = _data_options(Cache(0), WRITE_BUFFER_BYTES_MAX)
    _compress_in_haste(options)
    return options


def _compress_in_haste(options: Options) -> None:
    """By the first level of zstd. Higher ones lose much time on digests, and on the entries of a
    restore, which are compressed already; with the level below it text takes a quarter more."""
    options.set_bottommost_compression_options(-14, 1, 0, 0, True)


def _gathered_options(cache: Cache, write_buffer_bytes: int) -> Options:
    blocks = BlockBasedOptions()
    blocks.set_block_size(_GATHERED_BLOCK_BYTES)
    blocks.disable_cache()
    options = Options(raw_mode=True)
    options.set_block_based_table_factory(blocks)
    options.set_write_buffer_size(write_buffer_bytes // 2)
    options.set_max_write_buffer_number(4)
    options.set_compression_type(DBCompressionType.none())
    # Merged only where a scan, which opens all that are not, would take too many open files.
    files = min(_GATHERED_FILES_MAX, descriptors.for_tables() // 4)
    options.set_level_zero_file_num_compaction_trigger(files)
    options.set_level_zero_slowdown_writes_trigger(3 * files)
    options.set_level_zero_stop_writes_trigger(4 * files)
    options.set_max_bytes_for_level_base(_GATHERED_FILES_MAX * write_buffer_bytes // 2)
    return options


FAMILY_OPTIONS: Final = {RAFT: _raft_options, DATA: _data_options, GATHERED: _gathered_options}
