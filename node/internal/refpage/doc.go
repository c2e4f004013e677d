// Package refpage helps the tests that generate the pages of docs/reference from the node's declarations.
//
// Each such test is named TestReference…, and fails if its page is out of date. "make reference" runs them all
// with the flag -golden, which rewrites the pages.
package refpage
