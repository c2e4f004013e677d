package client

import (
	"context"
	"net/url"

	"github.com/quorate/quorate/node/api"
)

// PutCredential creates or replaces a secret that agents can use but not read.
func (c *Client) PutCredential(ctx context.Context, in api.NewCredential) (out api.Credential, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/credentials/"+segment(in.Name), in, &out)
	return out, err
}

// Credentials lists the credentials, without their secrets.
func (c *Client) Credentials(ctx context.Context) (api.CredentialList, error) {
	return get[api.CredentialList](ctx, c, requestTimeout, "/v1/credentials", nil)
}

// Credential returns one credential without its secret.
func (c *Client) Credential(ctx context.Context, name string) (api.Credential, error) {
	return get[api.Credential](ctx, c, requestTimeout, "/v1/credentials/"+segment(name), nil)
}

// ModelPrice returns the price that applies to a model when it is called with a credential.
func (c *Client) ModelPrice(ctx context.Context, credential, model string) (api.ModelPrice, error) {
	return get[api.ModelPrice](ctx, c, requestTimeout, "/v1/credentials/"+segment(credential)+"/price", url.Values{"model": {model}})
}

// BuiltInPrice returns a model's price in the built-in table, which needs no credential. Its Source is
// [api.PriceFromFallback] if the table does not have the model.
func (c *Client) BuiltInPrice(ctx context.Context, model string) (api.ModelPrice, error) {
	return get[api.ModelPrice](ctx, c, requestTimeout, "/v1/prices", url.Values{"model": {model}})
}

// RemoveCredential deletes a credential.
func (c *Client) RemoveCredential(ctx context.Context, name string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/credentials/"+segment(name), nil, nil)
}
