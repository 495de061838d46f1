"""The shell gives up instead of guessing where it lacks a feature, or where real implementations differ."""

import pytest

from kube32_sim.shell import NotSimulated
from tests.support.shell import run

# Each value replaces the `…` of its script. The keys of the outer dictionary are images.
REFUSED = {
    "ash": {
        "echo a | awk …": ["'/a/ {print $1}'", "'{print $1 $2}'", "'{printf $1}'", "-F 'x*' '{print $1}'", ""],
        "awk '{print $1}' …": ["none", "FS=:", "- -"],
        "mkdir d; ln -s d l; …": ["mv l/ e", "rm l/", "chmod -R 700 l", "cp -r d d", "cp -rv d e", "cp -aL d e"],
        "mkdir d; tar cf t d; …": ["rmdir d; ln -s none d; tar xf t", "tar tvf t", "tar xf t d", "tar xtf t"],
        "touch f; …": ["cp f f", "mv f f", "cp f f g", "cp f g/", "ln f g", "ln -sf f f", "cat f >>f", "chown a f"],
        "touch f; chmod … f": ["", "8", "00644", "u+s", "u", "=r"],
        "touch f; … f f": ["head", "wc", "base64", "sort", "uniq", "sed p", "dirname", "readlink", "basename f"],
        "echo a::b | cut …": ["", "-f2,1", "-f-", "-fa", "-c1 -d:", "-dab -f1", "-d: -f1-", "--fields=1"],
        "printf 'a b\\na c\\n' | sort …": ["-n", "-k0", "-k1n", "-k3", "-k1 -k2", "-tab", "-uk1,1", "-V", "-k"],
        "tr …": ["a", "a ''", "z-a b", "a '[:digit:]'", "a '[b*]'", "'[:x:]' a", r"'\777' a"],
        "grep …": ["", "-m0 a", "-ma a", "-cl a", "-w a.", "-o ^a", "-oe a -e b", "-v ''"],
        "grep -E '…'": ["a|", "|a", "*a", "^*", r"\d", r"\<", "a{1", "a{01}", "a{256}", "[:digit:]", "[a-c-e]", "[é]"],
        "echo é | …": ["grep .", "grep -i a", "grep -w a", "grep '[^a]'", r"grep '\w'", "wc -w", "base64 -d"],
        "seq 3 | sed '…'": ["1", "0p", "1,2q", "pp", "s//a/", "s/a/b/gg", r"s/a/\1/", "s/a*/b/g", "1d;1,2p", "2d;1,2p"],
        "printf …": ["", "-v a b", "%05s a", "%3s é", "%c", "%d 08", "%.2d 1", "%x -1", "%.2f 2.675", r"'\777'"],
        "date …": ["-d 10", "-d @a", "0101", "+%s +%s", "+%N", "+%U"],
        "expr …": ["1 +", "1 a 1", "length", "00", "'' + 1", "é : .", "9223372036854775807 + 1"],
        "seq …": ["", "1 1.5", "01", "1 0 2", "-w 1 2 3"],
        "dd …": ["skip=1", "bs=0", "status=progress", "count=1", "conv=fsync"],
        "find …": ["-type p", "-name", "-delete", "-name a -name b"],
        "echo a >f; …": ["stat f", "stat -c %i f", "ls -aA", "head -c 1M f", "tail -f <f", "tee -", "sleep a", "id a"],
        "[[ … ]]": ["a == a*", "$a == b", "a -nt b", "a =~ a", "-k", "a =="],
        "a=b; echo $((…))": ["a", "08", "1 1", "1 +", "1.5", "1 = 1", "1 ? 2", "1 << 64", "0 && 1 / 0", "0 && (a = 1)"],
        "a=b e=é; echo ${…}": ["#e", "e#?", "a/b/&", "a/#b/c", "a/*/c", "a: -2", "a:1:-1", "a^", "!a", "a[0]", "1:=a"],
        "…; :": ["set", "set -C", "export", "local a", "return", "break", "exit a", "cd -", "umask u=r", "trap 1 2"],
        "… date": ["TZ=CET", "timeout 0.5", "timeout -s A 1", "exec -a a", "command -p", "env -", "RANDOM=1", "a=1 :"],
    },
    "dash": {
        "…": ["(cat) <<E\n${u:=3}\nE\necho $u", "read", "read -t 1 a", "set -o pipefail", "LANG=de_DE ls"],
        "echo …": ["$((a++))", "$(( ))", "${a:1}", "${a/b/c}", "$'a'", r"'\x41'"],
    },
    "bash": {
        "…": ["cat <<E\n${u:=3}\nE\necho $u", "export a={1,2}", "declare -A a", "readonly a; a=1", "eval fi"],
        "mkdir d; echo …": ["$((1 ? 2 : 2 ** -1))", "*//", "$((1 / 0))", "{a..Z}", "{1..a}", "$a{b,c}", ">$a", "|& :"],
        "a=(1); a[2]=3; …": ["echo ${a[@]:1}", "echo ${a[-9]}", "a[0]=(1)", "a=([1]=2)", "SECONDS=5", ": >&7"],
    },
}


@pytest.mark.parametrize(("image", "script"), [(image, script) for image in REFUSED for script in REFUSED[image]])
def test_uncertain_use_is_not_simulated(image: str, script: str) -> None:
    for value in REFUSED[image][script]:
        assert isinstance(run(script.replace("…", value), image).status, NotSimulated), value
