// Codecgen writes the encoders and decoders of a package's commands. "go generate ./ledger/..." runs it in the directory
// of each package that has a command table, where it replaces command_generated.go. With -kinds, it merges the tables into
// wire.Kinds, and fails if two of them use one number.
//
// # The table
//
// The table is the package's variable commands. A row names its type as a type argument, or through the last
// parameter of its apply function:
//
//	11: onTasks[Lease](shard.Format1),
//	65: onControl(shard.Format1, (*Control).nodeUp),
//
// A numeric key declares a constant, here kindLease and kindNodeUp. A type with several kinds has a named constant as
// the key of each row, and a hand-written CommandKind method that chooses among them.
//
// Each type gets those of the methods CommandKind, Append and read that it does not declare itself. Write read by hand to
// validate a value, and Append too for flags or optional fields.
//
// # Encoding
//
// Fields are encoded in declaration order, with the primitives of package wire:
//
//	bool, uint8     one byte
//	uint32, uint64  a varint
//	int64           a zigzag varint
//	string, []byte  the length and the bytes
//	[N]byte         the bytes
//	other slices    the count and the elements
//	struct          its fields
//
// A field of a type T that declares an append method is encoded by that method. It is decoded by T's read method, or
// else by the function readT. A slice of such a type also needs the constant minTBytes, the size of T's shortest
// encoding. A decoder rejects a count that cannot fit in its input before it allocates the slice.
//
// # Directives
//
// Directives in the doc comment of a struct type name the fields that differ from the default:
//
//	//codec:text Reason Error
//	//codec:optional Digest
//
// The decoder interns strings, except those of a text field. Use text for a string, or a slice of strings, whose values
// rarely repeat; it does not change the encoding. An optional field is a [32]byte digest with a length prefix, and
// takes one byte if it is zero. A directive that has no effect is an error.
package main
