"""The checks that can keep an admitted pod from starting."""
