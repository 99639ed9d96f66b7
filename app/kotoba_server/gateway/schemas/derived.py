"""Response models that are derived from the structs which their routes serialize."""

import ast
import inspect
import sys
from collections.abc import Callable
from functools import cache
from itertools import pairwise
from types import GenericAlias
from typing import Annotated, Any, cast, get_args, get_origin

import msgspec
from pydantic import Field, create_model

from kotoba_server.gateway.schemas.values import ResponseModel

__all__ = ["derived_from"]


_models: dict[type, type[ResponseModel]] = {}


def derived_from[M: ResponseModel](struct: type[msgspec.Struct]) -> Callable[[type[M]], type[M]]:
    """Give a model the fields of ``struct``, each required and described by its docstring there.

    The model declares only the fields that differ (in type, examples or default) and additional
    ones. A nested struct stands for its own model, which must be defined earlier.
    """

    def derive(model: type[M]) -> type[M]:
        fields: dict[str, Any] = {
            field.name: _with_models(field.type) for field in msgspec.structs.fields(struct)
        }
        fields |= {name: Annotated[own.annotation, own] for name, own in model.model_fields.items()}
        for name, text in _field_docstrings(struct.__module__)[struct.__name__].items():
            fields[name] = Annotated[fields[name], Field(description=text)]
        derived: Any = create_model(
            model.__name__,
            __base__=ResponseModel,
            __doc__=model.__doc__,
            __module__=model.__module__,
            **fields,
        )
        _models[struct] = derived
        return cast("type[M]", derived)

    return derive


def _with_models(annotation: Any) -> Any:
    if get_origin(annotation) is list:
        return GenericAlias(list, _with_models(*get_args(annotation)))
    return _models.get(annotation, annotation)


@cache
def _field_docstrings(module: str) -> dict[str, dict[str, str]]:
    """Return the docstrings of the fields of each class. Python keeps them only in the source."""
    classes: dict[str, dict[str, str]] = {}
    for definition in ast.parse(inspect.getsource(sys.modules[module])).body:
        if isinstance(definition, ast.ClassDef):
            texts = classes[definition.name] = {}
            for pair in pairwise(definition.body):
                match pair:
                    case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                        texts[name] = " ".join(text.split())
    return classes
