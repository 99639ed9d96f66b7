"""Write intents, locks and claims of the undecided transactions in a partition."""
