// Package expr compiles and evaluates user-written CEL expressions, with CEL's string extensions.
//
// It differs from standard CEL in two ways:
//   - There is one kind of number, as in JSON, and arithmetic is exact (number.go).
//   - A function is charged before it runs, by the size of its arguments, so that [MaxCost] bounds the time
//     and memory of every evaluation (call.go, cost.go). The cost does not depend on the machine or its load.
//
// In a slim build, [Env.Compile] always fails; see package slim.
package expr
