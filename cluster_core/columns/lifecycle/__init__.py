"""The life cycle of a generation: building, compacting, saving and evicting it."""
