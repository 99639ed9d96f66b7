"""Uses Neo4j's Python driver over HTTPS. The arguments are a URL and a password."""

import sys
from datetime import date

from neo4j import GraphDatabase
from neo4j.exceptions import AuthError, Forbidden

url, password = sys.argv[1:]


def refuses(error, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except error:
        return True
    return False


with GraphDatabase.driver(url, auth=("neo4j", "wrong password")) as driver:
    assert refuses(AuthError, driver.execute_query, "RETURN 1", database_="neo4j")

with GraphDatabase.driver(url, auth=("neo4j", password)) as driver:
    letter = {"to": "Zoë", "sent": date(2020, 2, 29), "seal": b"\0\xff", "grams": 20.5}
    with driver.session(database="neo4j") as session:
        for commits in False, True:
            transaction = session.begin_transaction()
            for count in range(1, 4):
                transaction.run("CREATE (:Letter $letter)", letter=letter).consume()
                assert transaction.run("MATCH (l:Letter) RETURN count(l)").value() == [count]
            (transaction.commit if commits else transaction.rollback)()
        assert list(map(dict, session.run("MATCH (l:Letter) RETURN l").value())) == [letter] * 3

    as_clerk = {"database_": "neo4j", "impersonated_user_": "clerk"}
    assert len(driver.execute_query("MATCH (l:Letter) RETURN l", **as_clerk).records) == 3
    assert refuses(Forbidden, driver.execute_query, "CREATE ()", **as_clerk)
