"""What this machine gives to three Python processes that do the least that can be done."""
