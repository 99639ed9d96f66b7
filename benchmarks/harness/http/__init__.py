"""Load over HTTP, against Kotoba and etcd."""
