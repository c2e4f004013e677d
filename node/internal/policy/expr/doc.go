// Package expr compiles and evaluates user-written CEL expressions, with CEL's string extensions.
//
// It differs from standard CEL in two ways:
//   - There is one kind of number, as in JSON, and arithmetic is exact (number.go).
//   - A function is charged before it runs, by the size of its arguments, so that [MaxCost] bounds the time
//     and memory of every evaluation (call.go, cost.go). The cost does not depend on the machine or its load.
//
// In a slim build, [Env.Compile] always fails; see package slim.
//
// # Numbers as arguments and types
//
//   - A quotient is rounded toward zero in the arguments of substring, charAt, indexOf, lastIndexOf, replace, split
//     and timestamp, so "hello".substring(0, 5 / 2) is "he".
//   - type(x) == double is true for every number, and type(x) == int for a whole number of 64 bits.
package expr
