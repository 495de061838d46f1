"""Answer `--explain`: which changes would let this pod run?"""
