// Command chart turns the JSON output of bench/peers into the summary of the benchmarks page. It replaces the page's
// first table, and writes a chart of the same comparisons to an SVG file beside the page.
//
//	go run ./bench/internal/chart docs/understand/benchmarks.md bench/published/peers-*.jsonl
package main
