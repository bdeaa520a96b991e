"""Infers a program's intent from its source, its conditions, its results and the clock.

Programs and stored sagas rely on these guesses, so they get no new case. A new guess may only warn.
To refuse, repeat or change data takes a type, a declaration or a rule that the manual states.
"""
