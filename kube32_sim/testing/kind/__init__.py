"""`--kube32-kind`: a stand-in for the `kind` command, whose clusters are simulated in the pytest process.

`command` is the program on PATH. It parses its arguments and sends them over a Unix socket to `plugin`, which carries
them out. `config` reads kind's configuration file, `bootstrap` gives a new cluster kind's nodes, system pods and
credentials, and `kubeconfigs` edits kubeconfig files as kind does.
"""
