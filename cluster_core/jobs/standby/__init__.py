"""One cluster follows another: it copies it, then takes its changes window by window.

- ``state.py``: what the meta group of either remembers of the other, and its states.
- ``protocol.py``: what the follower asks, and how it finds its source.
- ``primary.py``, ``changes.py``: what the source answers.
- ``restart_fence.py``: a source that was down takes no writes before it has heard its followers.
- ``windows.py``, ``partitions.py``: from pages to keys, and through the logs of the partitions.
- ``initial_copy.py``, ``puller.py``, ``driver.py``: the steps that the leader of the meta group takes.
- ``standby.py``: all of it composed, and what operators ask.
"""
