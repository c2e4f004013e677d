// Package expr compiles and evaluates user-written CEL expressions. A cost limit bounds every
// evaluation.
package expr
