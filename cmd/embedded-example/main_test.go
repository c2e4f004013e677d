package main

func Example() {
	main()
	// Output: {"result":"Hello, Ada!"}
}
