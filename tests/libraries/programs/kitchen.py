"""What the programs share: the login, sample recipes, and an embedding that needs no model."""

import os

from neo4j import GraphDatabase

URL = os.environ["NEO4J_URI"]
USER = os.environ["NEO4J_USERNAME"]
PASSWORD = os.environ["NEO4J_PASSWORD"]

RECIPES = {
    "Pesto": "Pound basil with garlic and oil",
    "Risotto": "Stir rice with stock and butter",
    "Shortbread": "Rub butter into flour and sugar",
}
INGREDIENTS = ("basil", "garlic", "rice", "stock", "butter", "flour", "sugar")
DIMENSIONS = len(INGREDIENTS) + 1


def embedding(text):
    """Count the ingredients in ``text``. A constant component keeps the cosine defined."""
    return [0.1, *(float(text.lower().count(name)) for name in INGREDIENTS)]


def connect():
    return GraphDatabase.driver(URL, auth=(USER, PASSWORD))


def query(statement, **parameters):
    """Run a statement without the library under test, and return its rows as tuples."""
    with connect() as driver:
        return [tuple(record) for record in driver.execute_query(statement, parameters).records]


def create_menu():
    query("""
        CREATE (butter:Ingredient {name: 'butter'}),
          (:Dish {name: 'Risotto', minutes: 35})-[:USES {grams: 40}]->(butter),
          (:Dish {name: 'Shortbread', minutes: 50})-[:USES {grams: 200}]->(butter)
    """)
