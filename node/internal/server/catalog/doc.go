// Package catalog lists the services that declare API operations. Its tests check every operation
// for isolation between fleets, and generate the plain methods of package client.
package catalog

//go:generate go test -tags integration . -run TestGeneratedClientIsCurrent -update
