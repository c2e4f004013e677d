// Package a2awire defines the subset of Agent2Agent (A2A) 1.0 types that the server and the remote
// agent client use, and the conversion between messages and tasks.
//
// The types follow the Protocol Buffers JSON mapping: camelCase names, enums as strings and bytes
// in base64.
package a2awire
