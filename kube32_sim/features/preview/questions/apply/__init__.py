"""Answer `-f`: what would applying these manifests do?"""
