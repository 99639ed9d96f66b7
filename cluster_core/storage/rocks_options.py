"""RocksDB options of the store and of its column families."""

from typing import Final

from rocksdict import (
    BlockBasedIndexType,
    BlockBasedOptions,
    Cache,
    DBCompressionType,
    Options,
    SliceTransform,
)

from cluster_core.common.ports import DATA, GATHERED, RAFT
from cluster_core.common.resources import descriptors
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
"""The Bloom filter prefix of DATA: group, table and id. All versions of an entity, and all edges of
a vertex, share it, so a lookup opens only the files that contain the entity.
"""

_LEVEL_0_FILES_MAX: Final = 400
WRITE_BUFFER_BYTES_MAX: Final = 64 << 20
_DATA_BLOCK_BYTES: Final = 4 << 10
"""Larger blocks would save 4 % of the disk, but make the block cache less effective."""
_RAFT_BLOCK_BYTES: Final = 16 << 10
"""Log entries have a kilobyte or two, resemble each other, and are read in order."""
_GATHERED_BLOCK_BYTES: Final = 64 << 10
_GATHERED_FILES_MAX: Final = 64
_DELETED_SHARE: Final = 0.5
"""An SST file with a larger share of tombstones is compacted even without new writes, so that
garbage-collected versions leave the disk. Ordinary writes delete a few keys too.
"""
_MANIFEST_BYTES_MIN: Final = 4 << 20
"""RocksDB starts a new MANIFEST at this size. It bounds the copy that ``inventory.py`` keeps."""
_MANIFEST_BYTES_PER_FILE: Final = 1 << 10
"""Seven times a file's entry. Each edit would rewrite a MANIFEST that began above its limit."""


def database_options(write_buffer_bytes: int, files: int = 0) -> Options:
    """Return the options of a store that has about so many ``files``."""
    options = Options(raw_mode=True)
    options.create_if_missing(True)
    options.create_missing_column_families(True)
    options.set_max_background_jobs(2)  # one thread that flushes, one that compacts
    options.set_max_file_opening_threads(2)
    options.set_max_open_files(descriptors.for_tables())
    options.set_max_total_wal_size(4 * write_buffer_bytes)
    options.set_bytes_per_sync(1 << 20)  # no burst of dirty pages in front of our own syncs
    options.set_max_manifest_file_size(max(_MANIFEST_BYTES_MIN, files * _MANIFEST_BYTES_PER_FILE))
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
    # Partition index and filters into 4 KiB blocks. A whole-file filter takes 1 MB and a cache
    # shard has 2 MB, so with 300,000 edges most reads would reload a filter: 100 us instead of 5.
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
    # A full compaction of 500,000 edges takes 4 CPU seconds with zstd and 2.8 with lz4. zstd saves
    # 9 % of the disk, or 24 % with logs, and reads cost the same.
    options.set_bottommost_compression_type(DBCompressionType.zstd())
    options.add_compact_on_deletion_collector_factory(0, 0, _DELETED_SHARE)
    return options


def _raft_options(cache: Cache, write_buffer_bytes: int) -> Options:
    options = _family_options(cache, write_buffer_bytes, _RAFT_BLOCK_BYTES)
    _use_fast_compression(options)  # logs are compacted repeatedly and then dropped
    return options


def _data_options(cache: Cache, write_buffer_bytes: int) -> Options:
    options = _family_options(cache, write_buffer_bytes, _DATA_BLOCK_BYTES)
    options.set_prefix_extractor(SliceTransform.create_fixed_prefix(PREFIX_BYTES))
    options.set_memtable_prefix_bloom_ratio(0.05)
    # Compaction then fills levels from the top and leaves the lowest to ingested SST files.
    # Otherwise a small store would have one bottommost file that spans all partitions.
    options.set_level_compaction_dynamic_level_bytes(False)
    # A stalled write blocks the event loop. The partitions of a load ingest their files together,
    # and those stay in level 0 during a long compaction.
    options.set_level_zero_slowdown_writes_trigger(_LEVEL_0_FILES_MAX)
    options.set_level_zero_stop_writes_trigger(2 * _LEVEL_0_FILES_MAX)
    _use_fast_compression(options)
    return options


def table_options() -> Options:
    """Return the options of an SST file to ingest.

    Without entropy coding, a file takes a quarter less time. Only text is larger, by a quarter,
    until the file is merged (``file_merging.py``).
    """
    options = _data_options(Cache(0), WRITE_BUFFER_BYTES_MAX)
    options.set_bottommost_compression_options(-14, -1, 0, 0, True)
    return options


def _use_fast_compression(options: Options) -> None:
    """Use zstd level 1.

    Higher levels waste time on digests and on restore entries, which are already compressed: level
    3 takes half as long again to merge edges, and saves 0.6 %.
    """
    options.set_bottommost_compression_options(-14, 1, 0, 0, True)


def _gathered_options(cache: Cache, write_buffer_bytes: int) -> Options:
    blocks = BlockBasedOptions()
    blocks.set_block_size(_GATHERED_BLOCK_BYTES)
    blocks.disable_cache()
    options = Options(raw_mode=True)
    options.set_block_based_table_factory(blocks)
    options.set_write_buffer_size(write_buffer_bytes // 2)
    options.set_target_file_size_base(write_buffer_bytes // 2)  # few hold runs of two partitions
    options.set_max_write_buffer_number(4)
    options.set_compression_type(DBCompressionType.none())
    # Compact only when a scan, which opens every level-0 file, would need too many descriptors.
    files = min(_GATHERED_FILES_MAX, descriptors.for_tables() // 4)
    options.set_level_zero_file_num_compaction_trigger(files)
    options.set_level_zero_slowdown_writes_trigger(3 * files)
    options.set_level_zero_stop_writes_trigger(4 * files)
    options.set_max_bytes_for_level_base(_GATHERED_FILES_MAX * write_buffer_bytes // 2)
    return options


FAMILY_OPTIONS: Final = {RAFT: _raft_options, DATA: _data_options, GATHERED: _gathered_options}
