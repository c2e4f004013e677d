//go:build e2e

package main

func Example() {
	main()
	// Output: {"result":"Hello, Ada!"}
}
