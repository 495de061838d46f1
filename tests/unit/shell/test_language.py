"""The common uses of the language and the utilities. The slow tests in tests/conformance compare with real shells."""

from __future__ import annotations

import pytest

from tests.support.shell import run

LANGUAGE = {
    'e=; echo "${e:-a},${e-b},${u-c},${e:+d},${e+e},${u:=f},$u"': "a,,c,,e,f,f\n",
    "p=a.b.c; echo ${p#*.} ${p##*.} ${p%.*} ${p%%.*} ${#p}": "b.c c a.b a 5\n",
    "p=abab; echo ${p/a/x} ${p//a/x} ${p:1:2} ${p: -1}": "xbab xbxb ba b\n",
    """set -- a 'b c' d; shift; printf '<%s>' "$@" "$*" $* $#""": "<b c><d><b c d><b><c><d><2>",
    "IFS=:; x=a::b:; printf '<%s>' $x": "<a><><b>",
    "echo $((1 + 2 * 3)) $((7 - 2 - 1)) $((-7 / 2)) $((-7 % 2)) $((010 + 0x10)) $((1 << 3))": "7 4 -3 -1 24 8\n",
    "echo $((2 < 2)) $((2 <= 2)) $((2 > 2)) $((2 >= 2)) $((5 && 2)) $((!5)) $((0 ? 1 : 2))": "0 1 0 1 1 0 2\n",
    "i=1; echo $((i++)) $((++i)) $((i *= 2))": "1 3 6\n",
    "for i in 1 2; do for j in a b; do echo $i$j; continue 2; done; break; done": "1a\n2a\n",
    "for x in b d ab; do case $x in [a-c]) echo 1;; z|?) echo 2;; *) echo 3;; esac; done": "1\n2\n3\n",
    "x=1; f() { local x=2; return 3; }; f; echo $? $x; (x=4); echo $x": "3 1\n1\n",
    "(set -e; false && true; ! true; if false; then :; fi; echo a; false; echo b); echo $?": "a\n1\n",
    "false | true; echo $?; set -o pipefail; false | true; echo $?": "0\n1\n",
    "trap 'echo bye' EXIT; (echo a); echo b": "a\nb\nbye\n",
    "A=1; export B=2; C=3 sh -c 'echo $A$B$C'; echo $A$B$C": "23\n12\n",
    "touch b a .c; echo * [!a] '*' x*": "a b b * x*\n",
    "x=1; cat <<-E; cat <<'F'\n\t$x\n\tE\n$x\nF": "1\n$x\n",
    r"""printf 'a b  c\nd' | { read x y; echo "$y"; read x; echo $? $x; }""": "b  c\n1 d\n",
}
UTILITIES = {
    "for o in lt le eq ne ge gt; do for n in 1 2 3; do [ $n -$o 2 ] && echo -n $n; done; echo -n ,; done": (
        "1,12,2,13,23,3,"
    ),
    "touch f; for o in e f d s x L; do test -$o f; echo -n $?; done": "001111",
    "expr 7 / 2; expr 10 '>' 9; expr 1 - 1; echo $?": "3\n1\n0\n1\n",
    "printf '%03d|%-3s|%.2s|%x|%%' 7 a abc 255": "007|a  |ab|ff|%",
    "seq 1 2 5; seq 2 -1 1; seq 0": "1\n3\n5\n2\n1\n",
    "seq 5 >f; head -n 2 f; tail -n 2 f; tail -n +5 f; wc -w <f": "1\n2\n4\n5\n5\n5\n",
    "seq 12 >f; grep -c 1 f; grep -x 1 f; grep -vE '^.$|0' f; grep -q x f; echo $?": "4\n1\n11\n12\n1\n",
    "echo a >f; grep a none; echo $?; grep a none f; echo $?; grep -q a none f; echo $?": "2\nf:a\n2\n0\n",
    r"echo aab | sed 's/a/x/'; echo aab | sed -E 's/(a)/<\1&>/g'": "xab\n<aa><aa>b\n",
    "seq 4 | sed -n 2,3p; seq 3 | sed '/1/d; $d'": "2\n3\n2\n",
    "echo a:b:c:d | cut -d: -f1,3-; echo abcd | cut -c2-3; echo ' a b  c' | awk '{print $2, $NF}'": "a:c:d\nbc\nb c\n",
    "echo abcd | tr a-c A-C; echo aabb | tr -s a | tr -d b": "ABCd\na\n",
    r"printf '9\n10\n9\n' >f; sort -u f; sort -n f | uniq; sort -rn f | xargs": "10\n9\n9\n10\n10 9 9\n",
    "basename /a/b.txt .txt; dirname /a/b/; dirname a; echo YQo= | base64 -d": "b\n/a\n.\na\n",
    "mkdir -p d/e; touch d/f d/e/g; find d -maxdepth 1 -type f; find d -name g": "d/f\nd/e/g\n",
    "umask 027; touch f; stat -c %a f; chmod u+x,g-r,o=r f; stat -c %a f": "640\n704\n",
    "mkdir d; echo a >d/f; cp -r d e; tar cf t e; rm -r e; tar xf t; mv e/f g; cat g; ls e": "a\n",
    "date -d @86461 '+%F %T %j'": "1970-01-02 00:01:01 002\n",
}


@pytest.mark.parametrize("image", ["ash", "bash"])
@pytest.mark.parametrize(("script", "output"), list((LANGUAGE | UTILITIES).items()))
def test_script_succeeds_with_the_standard_output(script: str, output: str, image: str) -> None:
    result = run(script, image)
    assert result.status == 0
    assert result.stdout.decode() == output
