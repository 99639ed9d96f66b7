"""Write intents, locks and advisory locks of the undecided transactions in a partition."""
