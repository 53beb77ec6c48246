"""How a command declares its size: the rules, and the selections that several types share."""
