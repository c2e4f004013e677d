// Package lease reaches up.
package lease
