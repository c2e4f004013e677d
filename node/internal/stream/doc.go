// Package stream defines the interface between an agent's session and the server that
// carries it. Package agents implements it, and package streaming calls it.
//
// Its import path is part of the released signature of node.Node.OpenWork.
package stream
