// Command minimal is the smallest useful program that embeds a node: a one-node cluster with the edge
// preset and its data in the working directory. It exists to be measured:
//
//	go build -tags quorate_slim -trimpath -ldflags='-s -w' -o bin/minimal ./bench/minimal
//	quorate bench edge --program bin/minimal
package main
