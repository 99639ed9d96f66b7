"""neomodel: a cookbook with a schema, relationships, transactions and search."""

from datetime import date

import neomodel
from kitchen import DIMENSIONS, PASSWORD, RECIPES, URL, USER, embedding, query
from neomodel import db
from neomodel.semantic_filters import FulltextFilter, VectorFilter

neomodel.get_config().database_url = URL.replace("://", f"://{USER}:{PASSWORD}@")


class Amount(neomodel.StructuredRel):
    grams = neomodel.IntegerProperty(required=True)


class Ingredient(neomodel.StructuredNode):
    name = neomodel.StringProperty(unique_index=True, required=True)
    dishes = neomodel.RelationshipFrom("Dish", "USES", model=Amount)


class Dish(neomodel.StructuredNode):
    name = neomodel.StringProperty(unique_index=True, required=True)
    added = neomodel.DateProperty(index=True)
    method = neomodel.StringProperty(fulltext_index=neomodel.FulltextIndex())
    taste = neomodel.ArrayProperty(
        neomodel.FloatProperty(), vector_index=neomodel.VectorIndex(dimensions=DIMENSIONS)
    )
    ingredients = neomodel.RelationshipTo(Ingredient, "USES", model=Amount)


def names(nodes):
    return [node.name for node in nodes]


db.install_all_labels()
query("CALL db.awaitIndexes()")
with db.transaction:
    pesto, risotto, shortbread = (
        Dish(name=name, method=method, taste=embedding(method), added=date(2024, month, 1)).save()
        for month, (name, method) in enumerate(RECIPES.items(), start=1)
    )
    for dish, grams in ((risotto, 40), (shortbread, 200)):
        [butter] = Ingredient.nodes.bulk_get_or_create({"name": "butter"})
        dish.ingredients.connect(butter, {"grams": grams})

recent = Dish.nodes.filter(added__gte=date(2024, 2, 1)).order_by("-name")
assert names(recent) == ["Shortbread", "Risotto"]
assert names(butter.dishes.match(grams__gt=100)) == ["Shortbread"]
assert (len(pesto.ingredients), len(butter.dishes)) == (0, 2)

try:
    with db.transaction:
        Dish(name="Polenta").save()
        Dish(name="Pesto").save()
except neomodel.UniqueProperty:
    pass
assert names(Dish.nodes.order_by("name")) == list(RECIPES), "the transaction must roll back"

similar = VectorFilter(topk=2, vector_attribute_name="taste", candidate_vector=embedding("butter"))
hits = Dish.nodes.filter(vector_filter=similar).all()
assert {dish.name for dish, _ in hits} == {"Risotto", "Shortbread"}
words = FulltextFilter(topk=5, fulltext_attribute_name="method", query_string="pound")
assert [dish.name for dish, _ in Dish.nodes.filter(fulltext_filter=words).all()] == ["Pesto"]

shortbread.delete()
assert query("MATCH (d)-[u:USES]->(i) RETURN d.name, u.grams, i.name") == [
    ("Risotto", 40, "butter")
]
