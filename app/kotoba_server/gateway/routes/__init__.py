"""FastAPI endpoints, one module for each resource."""
