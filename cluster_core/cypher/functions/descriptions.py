"""Categories and descriptions of the built-in functions, for ``SHOW FUNCTIONS``."""

from typing import Final

from cluster_core.cypher.functions.aliases import ALIASES
from cluster_core.cypher.functions.signatures import Signature

__all__ = ["described"]

_INSTANTS: Final = ("date", "time", "localtime", "datetime", "localdatetime")
_CONVERTED: Final = ("Boolean", "Integer", "Float")

_BY_CATEGORY: Final[dict[str, dict[str, str]]] = {
    "Aggregating": {
        "count": "Counts rows, or values that are not null.",
        "collect": "Gathers the values in a list.",
        "sum": "Adds the values.",
        "avg": "Returns the mean.",
        "min": "Returns the least value.",
        "max": "Returns the greatest value.",
        "stDev": "Returns the standard deviation of a sample.",
        "stDevP": "Returns the standard deviation of a population.",
        "percentileDisc": "Returns the value nearest to a percentile.",
        "percentileCont": "Interpolates a percentile.",
    },
    "Scalar": {
        "elementId": "Returns the CID of a node or relationship.",
        "id": "Returns the id of a node or relationship.",
        "properties": "Returns the properties as a map.",
        "type": "Returns the type of a relationship.",
        "startNode": "Returns the source of a relationship.",
        "endNode": "Returns the target of a relationship.",
        "length": "Counts the relationships of a path.",
        "size": "Counts the items of a list, string or vector.",
        "char_length character_length": "Counts the characters of a string.",
        "cardinality": "Counts the items of a list, the keys of a map, or the elements of a path.",
        "head": "Returns the first item.",
        "last": "Returns the last item.",
        "coalesce": "Returns the first argument that is not null.",
        "nullIf": "Returns null if the arguments are equal, and otherwise the first.",
        "randomUUID": "Returns a random UUID, as a string.",
        "uuid": "Builds a UUID from text, from its two halves, or at random.",
        "uuid.mostSignificantBits": "Returns the upper 64 bits of a UUID.",
        "uuid.leastSignificantBits": "Returns the lower 64 bits of a UUID.",
        "timestamp": "Returns the statement's time in milliseconds since 1970.",
        "file": "Returns the path of the file that LOAD CSV reads.",
        "linenumber": "Returns the number of the line that LOAD CSV has read.",
        "valueType": "Names the type of a value.",
        **{f"to{it}": f"Converts a value to {it.upper()}." for it in _CONVERTED},
        **{f"to{it}OrNull": f"Converts a value to {it.upper()}, or null." for it in _CONVERTED},
    },
    "Predicate": {
        "isEmpty": "Tests for an empty list, map or string.",
        "all": "Tests whether a condition holds for every item.",
        "any": "Tests whether a condition holds for some item.",
        "none": "Tests whether a condition holds for no item.",
        "single": "Tests whether a condition holds for exactly one item.",
        "allReduce": "Tests whether a condition holds after each step of a fold.",
        "exists": "Tests whether a pattern has a match.",
        "property_exists": "Tests whether an element has a property.",
    },
    "List": {
        "reduce": "Folds the items into one value.",
        "labels": "Returns the labels of a node.",
        "keys": "Returns the keys of a map, or the property names of an element.",
        "nodes": "Returns the nodes of a path.",
        "relationships": "Returns the relationships of a path.",
        "range": "Returns the integers from the first to the last, in steps.",
        "tail": "Returns all items but the first.",
        "coll.distinct": "Keeps the first of equal items.",
        "coll.flatten": "Replaces inner lists by their items, down to a depth.",
        "coll.hasAllOf": "Tests whether a list has all items of another.",
        "coll.hasAnyOf": "Tests whether two lists share an item.",
        "coll.hasNoneOf": "Tests whether two lists share no item.",
        "coll.zip": "Groups the items at each position of several lists.",
        "coll.indexOf": "Finds the first equal item, or returns -1.",
        "coll.insert": "Adds an item before a position.",
        "coll.remove": "Drops the item at a position.",
        "coll.min": "Returns the item that sorts first.",
        "coll.max": "Returns the item that sorts last.",
        "coll.sort": "Sorts the items as ORDER BY does.",
        **{f"to{it}List": f"Converts each item to {it.upper()}, or null." for it in _CONVERTED},
        "toStringList": "Converts each item to STRING, or null.",
    },
    "String": {
        "reverse": "Reverses a list or a string.",
        "toString": "Converts a value to STRING.",
        "toStringOrNull": "Converts a value to STRING, or null.",
        "toLower lower": "Converts a string to lower case.",
        "toUpper upper": "Converts a string to upper case.",
        "trim btrim": "Removes white space or given characters from both ends.",
        "ltrim": "Removes white space or given characters from the start.",
        "rtrim": "Removes white space or given characters from the end.",
        "left": "Returns the first characters.",
        "right": "Returns the last characters.",
        "substring": "Returns the characters from a position on.",
        "replace": "Replaces each occurrence of a substring, or only the first few.",
        "string.indexOf": "Finds a substring, or returns -1.",
        "string.join": "Joins strings with a delimiter, and skips nulls.",
        "string.regexReplace": "Replaces each match of a regular expression.",
        "split": "Splits a string at delimiters.",
        "normalize": "Converts a string to a Unicode normal form.",
    },
    "Numeric": {
        "abs": "Returns the absolute value.",
        "sign": "Returns -1, 0 or 1.",
        "ceil": "Rounds up.",
        "floor": "Rounds down.",
        "round": "Rounds to a number of decimal places.",
        "isNaN": "Tests for NaN.",
        "rand": "Returns a random float from 0 to below 1.",
    },
    "Logarithmic": {
        "e": "Returns Euler's number.",
        "exp": "Raises e to a power.",
        "log": "Returns the natural logarithm.",
        "log10": "Returns the logarithm to base 10.",
        "sqrt": "Returns the square root.",
    },
    "Trigonometric": {
        "sin cos tan cot haversin": "Applies this trigonometric function to radians.",
        "sinh cosh tanh coth": "Applies this hyperbolic function.",
        "asin acos atan": "Inverts a trigonometric function, and returns radians.",
        "atan2": "Returns the angle of the coordinates y and x, in radians.",
        "degrees": "Converts radians to degrees.",
        "radians": "Converts degrees to radians.",
        "pi": "Returns π.",
    },
    "Temporal": {
        **{it: f"Builds a {it} from text, components or the clock." for it in _INSTANTS},
        " ".join(f"{it}.truncate" for it in _INSTANTS): "Truncates a temporal value to a unit.",
        " ".join(
            f"{it}.{clock}"
            for it in _INSTANTS
            for clock in ("transaction", "statement", "realtime")
        ): "Returns the time at which the statement began.",
        "datetime.fromEpoch": "Builds a datetime from seconds and nanoseconds since 1970.",
        "datetime.fromEpochMillis": "Builds a datetime from milliseconds since 1970.",
        "duration": "Builds a duration from text or components.",
        "format": "Writes a temporal value in ISO 8601, or by a pattern.",
        "duration.between": "Returns the duration between two instants.",
        "duration.inMonths": "Returns the whole months between two instants.",
        "duration.inDays": "Returns the whole days between two instants.",
        "duration.inSeconds": "Returns the seconds between two instants.",
    },
    "Spatial": {
        "point": "Builds a point from its coordinates.",
        "point.distance": "Returns the distance between two points.",
        "point.withinBBox": "Tests whether a point is inside a bounding box.",
    },
    "Vector": {
        "vector": "Builds a vector from its coordinates.",
        "vector_dimension_count": "Counts the coordinates of a vector.",
        "vector_distance": "Returns the distance between two vectors.",
        "vector_norm": "Returns the distance of a vector from the origin.",
        "vector.similarity.cosine": "Returns the cosine similarity, from 0 to 1.",
        "vector.similarity.euclidean": "Returns the Euclidean similarity, from 0 to 1.",
    },
    "Database": {"db.nameFromElementId": "Returns the name of the database."},
}
_BY_NAME: Final = {
    name.lower(): (category, description)
    for category, descriptions in _BY_CATEGORY.items()
    for names, description in descriptions.items()
    for name in names.split()
}


def described(function: Signature) -> tuple[str, str]:
    """Return the category and the description. A library's function has no category."""
    name = function.name.lower()
    return _BY_NAME.get(ALIASES.get(name, name), ("", function.description))
