"""Benchmark of single writes and reads over HTTP, beside etcd."""
