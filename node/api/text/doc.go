// Package text validates, decodes and sanitizes the text in API requests.
//
//	[JSON]    validates one UTF-8 value of limited depth, such as an input or result
//	[Name]    validates a name: no control characters or surrounding white space
//	[Decode]  decodes a request, rejecting unknown fields and wrong types
//	[Same]    compares two JSON values by meaning
//	[Shown]   escapes text for a terminal or a list
//	[Redact]  removes recognizable secrets from free text
//
// JSON and Name make one pass and do not allocate for valid input. The message of a
// [Fault] gives the byte position, counted from 1.
package text
