// Package text says which text crosses a node's faces, and tells who sends
// another one where it is wrong.
//
//	[JSON]    one value, UTF-8, not nested too deep: inputs, results, progress
//	[Name]    what others match, list and read aloud: no control characters, no white space around it
//	[Decode]  a request: JSON with known fields of the right types
//	[Same]    whether two values mean the same
//	[Shown]   any text, fit for a terminal and a list
//	[Redact]  free text without recognizable secrets
//
// JSON and Name go over what they check once and allocate nothing unless they
// refuse it. Each [Fault] names the byte, from 1.
package text
