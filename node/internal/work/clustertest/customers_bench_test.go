//go:build integration && unix

package clustertest_test

import (
	"flag"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var customerTasks = flag.Int("customer-tasks", 100_000, "tasks in BenchmarkCustomerPage; a tenth as many customers have ten each")

// BenchmarkCustomerPage reports the process's CPU time for a page of one customer's runs, which are spread evenly over
// the shard.
func BenchmarkCustomerPage(b *testing.B) {
	const runs = 10
	customers := *customerTasks / runs
	for _, state := range []string{"waiting", "finished"} {
		b.Run(state, func(b *testing.B) {
			l := newRealLedger(b)
			l.addSpecs(runs*customers, state == "finished", func(i int, s *ledger.Spec) {
				s.Provenance = (&ledger.Provenance{Customer: fmt.Sprint("cus_", i%customers)}).Encode()
			})
			pages, began := 0, processCPU(b)
			for b.Loop() {
				pages++
				customer := fmt.Sprint("cus_", pages*7919%customers)
				page, err := l.Tasks.Tasks(b.Context(), api.TaskFilter{Customer: &customer, NoParent: true, Last: 20})
				if err != nil || len(page.Tasks) != runs {
					b.Fatalf("%s has %d runs (%v), want %d", customer, len(page.Tasks), err, runs)
				}
			}
			b.ReportMetric((processCPU(b)-began).Seconds()*1000/float64(pages), "cpu-ms/page")
		})
	}
}

func processCPU(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
