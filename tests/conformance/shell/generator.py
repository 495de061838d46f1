"""Generate short scripts from a grammar in which `<name>` stands for one of the alternatives of a rule."""

import re
from random import Random

_PRELUDE = r"""a=1 b='x  y' c= n=7 p=dir/sub/f.tar.gz g='*' s=' a:b::c '; set -- one 't w o' ''
mkdir -p d/e; printf 'b 2\na 10\na 10\n\nc:d:e\nFoo bar' >f; echo 3 >d/g; ln -s f l
"""

# Alternatives are separated by a broken bar. The first one of each rule leads to the end of the recursion.
_RULES = {
    "script": "<list> ¦ set -e; <list>; <list> ¦ set -u; <list> ¦ trap 'echo bye $?' EXIT; <list> ¦ <list>\n<list>"
    ' ¦ IFS=<separators>; <show>; <show> ¦ <utility>; echo " $?" ¦ <utility>; echo " $?" ¦ <show>; <show>'
    " ¦ <change>; echo $?; <change>; echo $?; ls -R; cat f d/g; stat -c '%n %a' * d/*",
    "list": "<command> ¦ <command>; <command> ¦ <command> && <command> ¦ <command> || <command> ¦ <command>; echo $?",
    "command": "<show> ¦ <status> ¦ <status> ¦ <test> ¦ <assignment> ¦ ! <status> ¦ ( <list> ) ¦ { <list>; }"
    " ¦ if <list>; then <list>; else <list>; fi ¦ for i in <word> <word>; do <list>; <jump>; echo $i; done"
    " ¦ case <word> in <pattern>) echo 1;; <pattern>|<pattern>) <list>;; esac ¦ { <list>; } | cat"
    " ¦ { h() { <list>; <leave>; }; h <word>; } ¦ x=$(<status>; <list>) ¦ { <list>; } <redirection>"
    " ¦ <status> <redirection> ¦ { k=0; while [ $((k+=1)) -lt 3 ]; do <status>; <jump>; done; } ¦ eval '<status>'"
    ' ¦ { ( <list> ) & wait $!; } ¦ echo <word> | { IFS=<separators> read <read>; echo "$?[$x][$y]"; }'
    " ¦ { cat <<E\n<quoted> <quoted>\nE\n}",
    "status": "true ¦ false ¦ (exit 3) ¦ : ¦ exit 4 ¦ shift ¦ unset a ¦ cd d ¦ missing-program ¦ cat none"
    " ¦ false | true",
    "jump": ": ¦ break ¦ continue ¦ false",
    "leave": ': ¦ return ¦ return 5 ¦ local a; echo "$a" ¦ local a=$b; echo "$a" ¦ echo $# "$1"',
    "redirection": ">o ¦ >>f ¦ <f ¦ <none ¦ >none/o ¦ 2>/dev/null ¦ >&2 ¦ 3>&1 >/dev/null ¦ >d",
    "read": "x y ¦ -r x y ¦ x ¦ -r x",
    "separators": "' ' ¦ : ¦ ': ' ¦ '' ¦ x",
    "assignment": "a=<word> ¦ export b=<word> ¦ c=<word> printenv c ¦ v=(<word> <word>) ¦ a+=<word>"
    " ¦ set -- <word> <word>",
    "show": "printf '[%s]' <word> <word> ¦ printf '[%s]' <word> ¦ echo <word> <word> ¦ echo $((<sum>)) $a $n",
    "word": "<part> ¦ <part> ¦ <part><part> ¦ <part><part><part>",
    "part": "w ¦ <expansion> ¦ <expansion> ¦ \"<quoted>\" ¦ \"<quoted><quoted>\" ¦ '' ¦ 'q r' ¦ \\* ¦ \\\\ ¦ * ¦ d/*"
    " ¦ .* ¦ ? ¦ [d-f] ¦ {1,2} ¦ {3..1} ¦ ~ ¦ -n ¦ : ¦ = ¦ 'a\\tb' ¦ $'\\x41\\n' ¦ é ¦ 5 ¦ /",
    "quoted": "t ¦ <expansion> ¦ <expansion> ¦ \\$ ¦ \\a ¦ * ¦ 'z' ¦ u v",
    "expansion": "$a ¦ $<name> ¦ ${<name>} ¦ $@ ¦ $* ¦ $# ¦ ${#<name>} ¦ ${<name><default><word>}"
    " ¦ ${<name><trim><pattern>} ¦ ${<name>/<pattern>/R} ¦ ${<name>//<pattern>/} ¦ ${<name>:<small>:<small>}"
    " ¦ $(echo <word>) ¦ `echo $b` ¦ $((<sum>)) ¦ ${v[@]} ¦ ${#v[@]} ¦ ${@:2} ¦ ${<name>^^} ¦ ${@<default>w}",
    "name": "a ¦ b ¦ c ¦ p ¦ g ¦ s ¦ u ¦ 2",
    "default": ":- ¦ - ¦ :+ ¦ + ¦ := ¦ :?",
    "trim": "# ¦ ## ¦ % ¦ %%",
    "pattern": "* ¦ */ ¦ .* ¦ ? ¦ [a-x] ¦ [!a]* ¦ *[[:space:]] ¦ $g ¦ \"$g\" ¦ x ¦ w* ¦ \\* ¦ '' ¦ *:",
    "small": "1 ¦ 0 ¦ 2 ¦ 9 ¦ (-1)",
    "sum": "<number> ¦ <sum> <operator> <sum> ¦ (<sum>) <operator> <number> ¦ <sum> ? <sum> : <sum>"
    " ¦ (n <update> <number>)",
    "number": "3 ¦ 0 ¦ n ¦ $n ¦ -5 ¦ 010 ¦ 0x1f ¦ c ¦ u ¦ !a ¦ ~a ¦ a++ ¦ 9223372036854775807",
    "operator": "+ ¦ - ¦ * ¦ / ¦ % ¦ << ¦ >> ¦ < ¦ >= ¦ == ¦ && ¦ || ¦ & ¦ ^ ¦ | ¦ **",
    "update": "= ¦ += ¦ *= ¦ %=",
    "test": "[ <condition> ] ¦ test <condition> ¦ [ ! <condition> ] ¦ [ <condition> -a <condition> ]"
    " ¦ [[ <condition> ]] ¦ [[ <condition> || ! <condition> ]] ¦ [[ <operand> == <pattern> ]]"
    " ¦ [[ $p =~ <extended> ]] ¦ ((<sum>))",
    "condition": "<operand> ¦ <unary> <operand> ¦ <operand> <binary> <operand>",
    "operand": '"$a" ¦ $b ¦ $c ¦ "$c" ¦ f ¦ d ¦ l ¦ 7 ¦ -3 ¦ "!" ¦ -n ¦ none',
    "unary": "-n ¦ -z ¦ -e ¦ -f ¦ -d ¦ -s ¦ -L ¦ -x ¦ -r",
    "binary": "= ¦ != ¦ == ¦ -eq ¦ -lt ¦ -ge",
    "utility": "<filter> <f ¦ <source> | <filter> ¦ <source> | <filter> | <filter> ¦ <source> ¦ <reader> <path>",
    "source": "cat f ¦ seq <count> ¦ seq -s, 2 <count> ¦ seq -w 8 11 ¦ printf '<format>' <value> <value>"
    " ¦ echo <echo> '<format>' ¦ expr <value> <arithmetic> <value> ¦ expr $p : '<basic>' ¦ basename <path>"
    " ¦ dirname <path> ¦ ls <listing> <path> ¦ find <path> <finding> | sort ¦ readlink <path> ¦ readlink -f <path>"
    " ¦ date -d @86400 '+%F %T %a %b %e %j %s' ¦ printf '' ¦ stat -c '%a %n %u' <path> ¦ tar cf - d | tar tf - | sort"
    " ¦ echo $s ¦ ls <path> <path>",
    # The commands of a pipeline run concurrently, so `tee` must not create its file where `ls` or `find` could see it.
    "filter": "<reader> ¦ tr <translation> ¦ xargs ¦ xargs -n2 echo ¦ xargs -I{} echo [{}] ¦ tee /tmp/o"
    " ¦ base64 | base64 -d",
    "reader": "cat ¦ head -n <count> ¦ head -c <count> ¦ tail -n <count> ¦ tail -n +<count> ¦ tail -c <count>"
    " ¦ wc <counting> ¦ sort <sorting> ¦ uniq <merging> ¦ cut <cutting> ¦ base64 ¦ md5sum ¦ grep <matching> '<basic>'"
    " ¦ grep <matching> '<basic>' ¦ grep -E <matching> '<extended>' ¦ sed '<edit>' ¦ sed -n '<edit>;<edit>'"
    " ¦ sed -E 's/<extended>/<replacement>/<flag>' ¦ awk <splitting> '{print <field>, <field>}'",
    "splitting": " ¦ -F: ¦ -F' ' ¦ -F'a ' ¦ -F'[: ]'",
    "field": "$1 ¦ $2 ¦ $NF ¦ $0 ¦ $7",
    "count": "2 ¦ 0 ¦ 1 ¦ 12",
    "format": "%s\\n ¦ %5s|%-4s| ¦ %d\\n ¦ %03d %x\\n ¦ %b ¦ a\\tb\\101\\0101 ¦ %c%% ¦ %.2f ¦ \\x41\\q\\e ¦ %.1s"
    " ¦ %+i\\\\",
    "value": "4 ¦ -12 ¦ abc ¦ '' ¦ 0 ¦ 010 ¦ 2.5 ¦ 'a\\nb'",
    "echo": "-n ¦ -e ¦ -ne ¦ -- ¦ x",
    "arithmetic": "+ ¦ - ¦ '*' ¦ / ¦ % ¦ = ¦ '<' ¦ '|' ¦ '&' ¦ + 2 '*'",
    "path": "f ¦ d ¦ d/ ¦ d/g ¦ l ¦ none ¦ d/e ¦ none/x ¦ f/x ¦ . ¦ new ¦ d/e/../g ¦ ''",
    "listing": "-1 ¦ -a ¦ -A ¦ -d ¦ -R",
    "finding": "-type f ¦ -name 'g*' ¦ -maxdepth 1 ¦ -mindepth 1 -type d",
    "translation": "a-z A-Z ¦ -d '\\n' ¦ -s ' a' ¦ -cd 0-9 ¦ '[:lower:]' '[:upper:]' ¦ abc x ¦ -s a-c _ ¦ -c a-z -"
    " ¦ -d '[:space:]'",
    "counting": "-l ¦ -c ¦ -w ¦ -lw ¦ ",
    "sorting": " ¦ -r ¦ -u ¦ -n ¦ -rn ¦ -k2 ¦ -t: -k1,1",
    "merging": " ¦ -c ¦ -d ¦ -u",
    "cutting": "-c1-2 ¦ -d: -f2 ¦ -d' ' -f2- ¦ -d: -f1,3 ¦ -sd: -f-2 ¦ -b3- ¦ -d: -f7 ¦ -d: -f2-",
    "matching": " ¦ -v ¦ -c ¦ -i ¦ -o ¦ -n ¦ -q ¦ -x ¦ -w ¦ -F ¦ -m1 ¦ -l ¦ -vc ¦ -H",
    "basic": "a ¦ ^a ¦ 0$ ¦ [0-9]\\+ ¦ \\(.*\\)/ ¦ a\\|c ¦ o\\{2\\} ¦ [[:upper:]] ¦ ^$ ¦ . ¦ foo ¦ x* ¦ [^ ]* ¦ a+"
    " ¦ \\w\\s",
    "extended": "a ¦ (a|b)+ ¦ ^[a-z]+ ¦ [0-9]{2}$ ¦ (.)(.) ¦ o?b ¦ \\. ¦ (a|a.1)(0|$) ¦ x*",
    "edit": "p ¦ <address>d ¦ <address>p ¦ 2q ¦ s/<basic>/<replacement>/<flag> ¦ <address>s,a,b,",
    "address": "2 ¦ $ ¦ /a/ ¦ 2,3 ¦ /a/,/c/ ¦ 2,$ ¦ /a/! ¦ 3,1",
    "replacement": "X ¦ [&] ¦ \\1 ¦ \\n ¦ \\& ¦ ",
    "flag": " ¦ g ¦ p",
    "change": "touch <path> ¦ rm <path> ¦ rm -f <path> ¦ rm -rf <path> ¦ mkdir <path> ¦ mkdir -p <path>"
    " ¦ rmdir <path> ¦ cp <path> <path> ¦ cp -r <path> <path> ¦ cp -a <path> <path> ¦ mv <path> <path>"
    " ¦ ln -s <path> <path> ¦ ln -sf <path> <path> ¦ chmod <mode> <path> ¦ chmod -R <mode> <path> ¦ echo x ><path>"
    " ¦ sed -i s/a/b/ <path> ¦ dd if=<path> of=new bs=2 count=2 ¦ tar czf new <path> && tar xzf new -C d ¦ umask 077",
    "mode": "700 ¦ +x ¦ go-r ¦ u=rwx,g=rX ¦ a+w",
}
_ALTERNATIVES = {name: [choice.strip(" ") for choice in rule.split("¦")] for name, rule in _RULES.items()}
_REFERENCE = re.compile(f"<({'|'.join(_RULES)})>")
_MAX_DEPTH = 7


def generate_script(random: Random) -> str:
    def expand(name: str, depth: int) -> str:
        choice = random.choice(_ALTERNATIVES[name]) if depth < _MAX_DEPTH else _ALTERNATIVES[name][0]
        return _REFERENCE.sub(lambda match: expand(match[1], depth + 1), choice)

    return _PRELUDE + expand("script", 0)
