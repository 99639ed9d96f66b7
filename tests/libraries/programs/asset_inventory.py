"""cartography: syncs an inventory twice with its own EC2 key pair model, and removes stale assets.

The inventory is given as data, so nothing contacts a cloud provider.
"""

from cartography.client.core.tx import load
from cartography.graph.job import GraphJob
from cartography.models.aws.ec2.keypair import EC2KeyPairSchema
from kitchen import connect, query


def sync(session, account, names, tag):
    keys = [{"KeyPairArn": f"{account}/{name}", "KeyName": name} for name in names]
    load(session, EC2KeyPairSchema(), keys, lastupdated=tag, AWS_ID=account, Region="eu-west-1")
    cleanup = GraphJob.from_node_schema(EC2KeyPairSchema(), {"UPDATE_TAG": tag, "AWS_ID": account})
    cleanup.run(session)


query("CREATE (:AWSAccount {id: 'production'}), (:AWSAccount {id: 'staging'})")
with connect() as driver, driver.session() as session:
    sync(session, "production", ["deploy", "intern"], tag=1)
    sync(session, "staging", ["intern"], tag=1)
    sync(session, "production", ["backup", "deploy"], tag=2)

assert query("""
    MATCH (account:AWSAccount)-[:RESOURCE]->(key)
    RETURN account.id, key.keyname, key.lastupdated ORDER BY key.id
""") == [("production", "backup", 2), ("production", "deploy", 2), ("staging", "intern", 1)]
