"""The drill of the reference deployment: a scheduler keeps its leadership through the loss of zones."""
