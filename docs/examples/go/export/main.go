// Command export is a worker that writes a CSV file for each job that BANK_URL lists, every night and
// with a limit for each customer.
//
//	quorate submit export:all
package main

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

type job struct {
	Customer string `json:"customer"`
	Rows     int    `json:"rows"`
}

func main() {
	app, err := durable.New(durable.Config{Strict: true, OutageWait: 10 * time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	export := durable.Task(app, "export:data", func(ctx context.Context, j job) (api.File, error) {
		return durable.File(ctx, "all.csv", writeRows, j)
	}, durable.Limit{Key: "customer", Each: 2, Rate: "10/m"})
	durable.Task(app, "export:all", func(ctx context.Context, _ any) (succeeded int, err error) {
		jobs, err := durable.Do(ctx, "list", listJobs)
		if err != nil {
			return 0, err
		}
		results, err := durable.Map(ctx, "export", export, jobs)
		for _, r := range results {
			if r.Err == nil {
				succeeded++
			}
		}
		return succeeded, err
	}, durable.Cron("30 2 * * *", "Europe/Berlin"))

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := app.Run(ctx, durable.RunConfig{}); err != nil {
		log.Fatal(err)
	}
}

func writeRows(_ context.Context, j job, w io.Writer) error {
	rows := csv.NewWriter(w)
	err := rows.Write([]string{"customer", "row"})
	for i := 0; i < j.Rows && err == nil; i++ {
		err = rows.Write([]string{j.Customer, strconv.Itoa(i)})
	}
	rows.Flush()
	return rows.Error()
}

func listJobs(ctx context.Context) (jobs []job, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, os.Getenv("BANK_URL")+"/jobs", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if err := client.CheckResponse(resp); err != nil {
		return nil, err
	}
	err = json.NewDecoder(resp.Body).Decode(&jobs)
	return jobs, err
}
