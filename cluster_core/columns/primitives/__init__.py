"""Array primitives, which the vectorized operators use too."""
