// Package goclients tests the Go SDK with third-party libraries: the errors of database, RPC and cloud clients, errgroup
// and OpenTelemetry. The clients are real, and call scripted servers on loopback.
//
// It is a separate module, so that the product does not depend on those libraries.
package goclients
