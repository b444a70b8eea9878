//go:build !service

package main

func Example() {
	main()
	// Output:
	// put cat
	// put mouse
	// expire mouse
	// cat is asleep
}
