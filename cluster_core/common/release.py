"""The number of this release.

The package metadata is built from it, and ``make clients`` copies it to the API documents and the
clients. Programs read it here, because the metadata of an editable installation can be stale.
"""

__all__ = ["VERSION"]

VERSION = "0.10.0"
