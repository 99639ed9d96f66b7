"""Versions: of the data folder, of the cluster, and of the behaviour that programs see."""
