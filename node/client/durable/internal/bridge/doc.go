// Package bridge gives package durabletest access to unexported parts of package durable.
package bridge
