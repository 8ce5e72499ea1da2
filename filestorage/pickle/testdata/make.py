"""Writes opcodes.json: pickles, and where pickletools finds their opcodes. Run it in this directory."""
import collections
import json
import pickle
import pickletools

shared = ["x"]
value = [None, True, 1, 300, -70000, 1 << 70, 1.5, "h\xe9\n", b"\x00\n", bytearray(b"a"), (), (1,), (1, 2, 3, 4),
         {"a": shared, "b": shared}, {1}, frozenset({2}), collections.OrderedDict(a=1)]
cases = {f"protocol {p}": pickle.dumps(value, p) for p in range(6)}

# Picklers write some opcodes only for huge values, or only in Python 2.
p = pickletools
counts = {p.TAKEN_FROM_ARGUMENT1: 1, p.TAKEN_FROM_ARGUMENT4: 4, p.TAKEN_FROM_ARGUMENT4U: 4, p.TAKEN_FROM_ARGUMENT8U: 8}


def argument(op: pickletools.OpcodeInfo) -> bytes:
    if op.arg is None:
        return b""
    if op.arg.n in counts:
        return (2).to_bytes(counts[op.arg.n], "little") + b"12"
    if op.arg.n == p.UP_TO_NEWLINE:
        return {"STRING": b"'a'\n", "GLOBAL": b"a\nb\n", "INST": b"a\nb\n"}.get(op.name, b"12\n")
    return b"1" * op.arg.n


others = [op for op in p.opcodes if op.name != "STOP"]
cases["every opcode"] = b"".join(op.code.encode("latin-1") + argument(op) for op in others) + b"."

with open("opcodes.json", "w") as f:
    rows = (json.dumps({"name": name, "hex": b.hex(), "offsets": [at for _, _, at in p.genops(b)]})
            for name, b in cases.items())
    f.write("[\n" + ",\n".join(rows) + "\n]\n")
