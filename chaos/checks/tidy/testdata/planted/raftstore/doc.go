// Package raftstore has a file and a function that are too long.
package raftstore
