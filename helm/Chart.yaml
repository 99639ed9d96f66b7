apiVersion: v2
name: kotoba
description: A cluster of kotoba-db-cluster, a distributed property-graph database
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.30.0-0" # for the sleep action of preStop
