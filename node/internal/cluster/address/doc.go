// Package address validates and compares the addresses that nodes advertise.
package address
