"""One cluster follows another: it copies it, then takes its changes window by window.

- ``tie.py``: what the meta group of either remembers of the other, and its states.
- ``link.py``: what the follower asks, and how it finds its source.
- ``source.py``, ``changes.py``: what the source answers.
- ``hearing.py``: a source that was down takes no writes before it has heard its followers.
- ``windows.py``, ``partitions.py``: from pages to keys, and through the logs of the partitions.
- ``copying.py``, ``pulling.py``, ``driver.py``: the steps that the leader of the meta group takes.
- ``following.py``: all of it composed, and what operators ask.
"""
