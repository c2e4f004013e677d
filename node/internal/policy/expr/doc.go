// Package expr compiles and evaluates user-written CEL expressions. A cost limit bounds every
// evaluation. In a slim build, [Env.Compile] always fails; see package slim.
package expr
