// Package clustertest tests package durable on clusters in virtual time. It has only tests.
package clustertest
