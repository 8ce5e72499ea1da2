// Package pickle reads Python's pickles, in two layers.
//
// A Reader splits bytes into opcodes and their arguments. It knows every opcode of protocols 0 to 5 and interprets
// none, so it can walk a pickle of any classes:
//
//	r := pickle.NewReader(record)
//	for op, arg := r.Next(); op != pickle.OpStop && r.Err() == nil; op, arg = r.Next() {
//		if op == pickle.OpGlobal {
//			fmt.Printf("%q\n", arg) // "ZODB.blob\nBlob"
//		}
//	}
//
// Decode runs those opcodes on a stack and returns the value, if that consists of plain values and of the classes
// that the caller allows. Workspace.Outline returns only the shape, but of any pickle, and Shorten makes a huge one
// fit into memory for that. OutlineRecord adds the classes that a record of ZODB names.
//
// All take untrusted input. Nothing is looked up or executed, no input makes them panic, and no length that the input
// claims is allocated beyond the caller's limit.
//
// Writers use the opcodes, AppendInt and AppendBytesHeader. Cut copies a pickle without some references.
package pickle
