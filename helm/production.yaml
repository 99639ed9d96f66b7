# The choices that the manual advises for a new cluster: helm install … --values helm/production.yaml
# values.yaml describes every value.

# The partitions of the database neo4j, which are fixed when the cluster is created. Twelve suit up to
# six servers; beyond that, take twice the number of servers. The default of 64 costs more CPU.
partitionCount: 12

# For a program that does not retry its transactions, as with Spring or an object mapper.
# env:
#   KOTOBA_ISOLATION: read-committed
