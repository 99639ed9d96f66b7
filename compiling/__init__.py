"""The optional build in which mypyc has compiled the busiest modules, from the same source."""
