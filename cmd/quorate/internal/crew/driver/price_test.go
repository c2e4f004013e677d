package driver

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/api"
)

var testRates = []api.TokenRates{{Input: 1, Output: 10, CacheRead: 0.1, CacheWrite: 2, CacheWrite1h: 3}, {AboveTokens: 100, Input: 5}, {ServiceTier: "priority", Input: 7}}

func TestCachedPricesSelectRates(t *testing.T) {
	requests := 0
	price := cachedPrices(func(ctx context.Context, model string) (api.ModelPrice, error) {
		requests++
		return api.ModelPrice{Source: map[string]string{"m": api.PriceFromBuiltIn, "x": api.PriceFromFallback}[model], Rates: testRates}, ctx.Err()
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for tokens, want := range map[Tokens]float64{
		{In: 1e6, Out: 1e6, CacheRead: 1e6, CacheWrite: 1e6, CacheWrite1h: 1e6}: 16.1,
		{In: 1e6, Prompt: 100}: 1, {In: 1e6, Prompt: 101}: 5, {In: 1e6, Tier: "fast"}: 7, {In: 1e6, Tier: "default"}: 1,
	} {
		if got, known := price(ctx, "m", tokens); got != want || !known {
			t.Errorf("%+v costs %v (%v), want %v", tokens, got, known, want)
		}
	}
	if usd, known := price(ctx, "x", Tokens{In: 1}); known || requests != 2 {
		t.Errorf("an unknown model costs %v (%v) after %d requests", usd, known, requests)
	}
}

func TestBillSurvivesAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errDown := errors.New("down")
		err := errDown
		b := newBill(t.Context(), cachedPrices(func(context.Context, string) (api.ModelPrice, error) { return api.ModelPrice{Rates: testRates}, err }))
		for i, step := range []struct {
			wait time.Duration
			err  error
			want Usage
		}{{0, errDown, Usage{}}, {0, nil, Usage{}}, {priceRetry, nil, Usage{USD: 3, Known: true}}, {priceTTL, errDown, Usage{USD: 4, Known: true}}} {
			time.Sleep(step.wait) // virtual time
			err = step.err
			if b.add("m", Tokens{In: 1e6}); b.usage() != step.want {
				t.Errorf("step %d: %+v, want %+v", i, b.usage(), step.want)
			}
		}
	})
}
