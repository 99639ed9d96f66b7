"""The files of a generation, and the arrays that are paged in from them."""
