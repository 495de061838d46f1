"""Generate random, well-typed CEL expressions whose literals are mostly boundary values."""

import random
import re

# Alternatives are separated by `;`. `$name` is an expression of that type, and each `$T` in one form has the same type.
LITERALS = {
    "int": "0; 1; -1; 2; -7; 9007199254740993; 9223372036854775807; -9223372036854775808",
    "uint": "0u; 1u; 7u; 9223372036854775808u; 18446744073709551615u",
    "double": "0.0; -0.5; 1.0; 2.5; 1e308; 9007199254740992.0; 9223372036854775808.0; -9223372036854775808.0",
    "bool": "true; false; 1/0 > 0",
    "string": "''; 'a'; 'ab'; 'é😀'; '1'; '-12'; '1.5'; 'true'",
    "bytes": r"b''; b'a'; b'\xff'",
    "duration": "duration('0s'); duration('1ns'); duration('-1.5s'); duration('25h1m')",
    "timestamp": "timestamp(0); timestamp('2024-02-29T23:59:59.5Z'); timestamp('1969-12-31T23:59:59.999Z')",
    "list": "[0]; [1, 2, 3]; [2, -1, 2]",
    "map": "{'a': 1}; {'': 0, 'ab': 2}",
    "optional": "optional.of(1); optional.ofNonZeroValue(0)",
}
FORMS = {
    "int": """$int + $int; $int - $int; $int * $int; $int / $int; $int % $int; -$int; int($uint); int($double);
        int($string); int($timestamp); size($string); size($bytes); size($list); size($map); $list[$int]; $map[$string];
        $map.a; $optional.value(); $optional.orValue($int); $duration.getHours(); $duration.getSeconds();
        $timestamp.getDayOfYear(); $timestamp.getDayOfWeek('-08:00'); $timestamp.getMilliseconds()""",
    "uint": "$uint + $uint; $uint - $uint; $uint * $uint; $uint / $uint; $uint % $uint; uint($int); uint($double)",
    "double": "$double + $double; $double * $double; $double / $double; -$double; double($int); double($string)",
    "bool": """$bool && $bool; $bool || $bool; !$bool; $T == $T; $T != $T; $T in [$T, $T]; dyn($T) == $int;
        dyn($int) == $double; dyn($int) < $double; dyn($uint) >= $double; dyn($int) <= $uint; $string < $string;
        $bytes > $bytes; $duration < $duration; $timestamp >= $timestamp; $string in $map; has($map.a);
        $list.all(x, 2 / x > $int); $list.exists(x, 2 / x > $int); $list.exists_one(x, x == $int); $map.all(k, $bool);
        $string.contains($string); $string.endsWith($string); $string.matches($string); type($T) == type($int);
        optional.ofNonZeroValue($list).hasValue(); sets.contains($list, $list); dyn($T) || $bool""",
    "string": "$string + $string; string($int); string($uint); string($bytes)",
    "bytes": "$bytes + $bytes; bytes($string)",
    "duration": "$duration + $duration; $duration - $duration; $timestamp - $timestamp",
    "timestamp": "$timestamp + $duration; $timestamp - $duration; timestamp(string($timestamp))",
    "list": """$list + $list; [$int, ?$optional]; $list.map(x, x * $int); $list.filter(x, $bool); $list.sort();
        $list.distinct(); $list.reverse(); $list.slice($int, $int); $list.map(x, $list).flatten();
        $list.transformList(i, x, i + x); $list.sortBy(x, -x)""",
    "map": "{$string: $int}; {?$string: $optional}",
    "optional": """$map[?$string]; $map.?a; $list[?$int]; $optional.or($optional); $optional.optMap(x, x + $int);
        $optional.optFlatMap(x, $optional); $list.first(); $list.last(); optional.ofNonZeroValue($int)""",
}


def generate_expression(rng: random.Random, kind: str, depth: int) -> str:
    """Return an expression of the type `kind` that nests at most `depth` forms."""
    if depth == 0 or rng.random() < 0.1:
        return rng.choice(LITERALS[kind].split(";")).strip()
    form = rng.choice([*FORMS[kind].split(";"), f"$bool ? ${kind} : ${kind}"]).strip()
    form = form.replace("$T", f"${rng.choice(list(FORMS))}")
    return re.sub(r"\$(\w+)", lambda match: f"({generate_expression(rng, match[1], depth - 1)})", form)
