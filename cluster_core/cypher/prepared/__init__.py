"""Prepared queries: what the plan cache holds, and how one of them runs.

====================  ========================================================================
``query.py``          What follows from a text. Texts that differ in literals share a template.
``variants.py``       Its logical plans by what parameters answer, each with its physical plans
``engine_choice.py``  Which of those runs: on the store, on the column cache, or in fragments
``execution.py``      One run, with its fallbacks and its result; or its explanation
====================  ========================================================================
"""
