// Package quoratev1 is the streaming protocol of a node, generated from
// work.proto: messages, and the client and handler of the service quorate.v1.Work
// for Connect, gRPC and gRPC-Web.
//
// After changing the protocol, regenerate the files with:
//
//	go generate ./node/api/quoratev1
//
// This requires protoc, protoc-gen-go and protoc-gen-connect-go.
package quoratev1

//go:generate protoc --go_out=. --go_opt=paths=source_relative --connect-go_out=. --connect-go_opt=paths=source_relative,package_suffix= work.proto
