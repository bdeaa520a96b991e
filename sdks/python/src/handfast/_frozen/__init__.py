"""Guesses on which released programs rely. They get no new case.

A new guess may only warn. To refuse, repeat or change data takes a type, a declaration or a rule
that the manual states.
"""
