// Package testhook lets tests replace a node's network and inspect
// the node without adding to the public API. All hooks are zero in production.
package testhook
