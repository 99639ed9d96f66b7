"""Binding of ``LOAD CSV``, whose ``linenumber()`` and ``file()`` become anonymous variables."""

from __future__ import annotations

from cluster_core.csv_input.files import CsvFormat
from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.expressions import bind
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.binder.type_inference import require
from cluster_core.cypher.parser.clauses import LoadCsv
from cluster_core.cypher.values import Kind

__all__ = ["bind_load_csv"]


def bind_load_csv(clause: LoadCsv, scope: Scope) -> bound_tree.LoadCsv:
    info = scope.info
    url = require(bind(clause.url, scope), Kind.STRING, info, "LOAD CSV")
    slot = scope.declare(clause.variable, Kind.MAP if clause.has_headers else Kind.LIST)
    number_slot, path_slot = info.slot(Kind.INTEGER), info.slot(Kind.STRING)
    info.csv_slots = {"linenumber": number_slot, "file": path_slot}
    info.reads_files = True
    csv_format = CsvFormat(clause.delimiter, clause.has_headers)
    return bound_tree.LoadCsv(url, csv_format, slot, number_slot, path_slot)
