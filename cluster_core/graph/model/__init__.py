"""Data model: property values, entities and events, and their canonical and stored encodings."""
