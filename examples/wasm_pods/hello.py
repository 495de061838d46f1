"""A WebAssembly module that logs one line and ends.

`wat2wasm` compiles this text to the bytes below:

    (module
      (import "env" "k32_log" (func $log (param i32 i32)))
      (memory 1)
      (data (i32.const 0) "hello from Wasm")
      (func (export "_start")
        (call $log (i32.const 0) (i32.const 15))))
"""

MODULE = (
    b"\0asm\1\0\0\0"
    b"\x01\x09\x02\x60\x02\x7f\x7f\x00\x60\x00\x00"  # types
    b"\x02\x0f\x01\x03env\x07k32_log\x00\x00"  # imports
    b"\x03\x02\x01\x01"  # functions
    b"\x05\x03\x01\x00\x01"  # memory
    b"\x07\x0a\x01\x06_start\x00\x01"  # exports
    b"\x0a\x0a\x01\x08\x00\x41\x00\x41\x0f\x10\x00\x0b"  # code
    b"\x0b\x15\x01\x00\x41\x00\x0b\x0fhello from Wasm"  # data
)
