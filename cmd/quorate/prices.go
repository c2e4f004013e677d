package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/litellm"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

// maxShownEntries limits the invalid entries of a price file that are listed.
const maxShownEntries = 10

// readPriceTable reads a file in LiteLLM's format, and reports the entries that it leaves out.
func readPriceTable(con console, name string) ([]string, error) {
	text, err := textfile.ReadFile(name)
	if err != nil {
		return nil, usageError{fmt.Errorf("--prices: %w", err)}
	}
	t, err := litellm.Parse(text)
	if err != nil {
		return nil, usageError{fmt.Errorf("--prices: %s: %w", name, err)}
	}
	for _, why := range t.Invalid[:min(len(t.Invalid), maxShownEntries)] {
		err = errors.Join(err, say(con.err, "warning: ignoring the price of %s\n", why))
	}
	return t.Rules, errors.Join(err, say(con.err, "read %d prices; ignored %d invalid entries and %d that are not priced by the token or the call\n", len(t.Rules), len(t.Invalid), t.Other))
}

// putCredential stores a credential. Nodes of earlier releases reject the field preset, and do not need it.
func putCredential(ctx context.Context, cl *client.Client, in api.NewCredential) (api.Credential, error) {
	v, err := cl.PutCredential(ctx, in)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "malformed_credential" && in.Preset != "" {
		in.Preset = ""
		return cl.PutCredential(ctx, in)
	}
	return v, err
}

// priceRows describes a credential's price settings, in order of precedence.
func priceRows(v api.Credential) (rows [][]string) {
	for _, rule := range v.Prices {
		rows = append(rows, []string{"price", rule})
	}
	if len(v.PriceTable) > 0 {
		rows = append(rows, []string{"price table", fmt.Sprintf("%d models", len(v.PriceTable))})
	}
	if v.Preset != "" {
		rows = append(rows, []string{"preset", v.Preset}, []string{"built-in prices", v.BuiltInPrices})
	}
	return rows
}

type credentialPriceCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" help:"Credential name."`
	Model       string `arg:"" help:"Model name, as in a request or a response."`
}

func (c *credentialPriceCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.ModelPrice(ctx, c.Name, c.Model)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	source := map[string]string{api.PriceFromRule: "--price", api.PriceFromTable: "--prices", api.PriceFromBuiltIn: "the built-in table (" + v.BuiltIn + ")",
		api.PriceFromFallback: "the fallback, because it has no price"}[v.Source]
	if err := table(con.out, "model "+v.Model, [][]string{{"source", source}, {"rule", v.Rule}}); err != nil {
		return err
	}
	err = errors.Join(say(con.out, "\n"), printList(con.out, "PER-MILLION-TOKENS INPUT OUTPUT CACHE-READ CACHE-WRITE CACHE-WRITE-1H", v.Rates, func(r api.TokenRates) []string {
		row := []string{r.ServiceTier}
		if r.AboveTokens > 0 {
			row[0] = strings.TrimSpace(fmt.Sprintf("%s above %d", r.ServiceTier, r.AboveTokens))
		} else if r.ServiceTier == "" {
			row[0] = "standard"
		}
		for _, money := range []float64{r.Input, r.Output, r.CacheRead, r.CacheWrite, r.CacheWrite1h} {
			row = append(row, fmt.Sprintf("%.15g", money))
		}
		return row
	}))
	if v.Warning != "" {
		return errors.Join(err, say(con.err, "warning: %s\n", v.Warning))
	}
	return err
}
