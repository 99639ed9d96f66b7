"""Benchmarks, by subject. ``python -m benchmarks --help`` lists them."""

import sys

from benchmarks.aliases import AliasImporter

sys.meta_path.append(AliasImporter())
