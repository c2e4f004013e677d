package ops

import (
	"context"
	"reflect"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

type credentialName struct {
	Name string `path:"name"`
}

// secretBody is a request body that errors must never quote.
type secretBody struct{ api.NewCredential }

func (*secretBody) shown() reflect.Type { return reflect.TypeFor[api.NewCredential]() }

func (s *secretBody) readBody(b []byte) error {
	if err := text.Decode(b, &s.NewCredential); err != nil {
		return problem.MalformedCredential()
	}
	return nil
}

type putCredential struct {
	credentialName
	Body secretBody
}

// credentialTable returns the credential operations.
func credentialTable(b Backend) []Operation {
	return []Operation{
		row("PUT", "/v1/credentials/{name}", "put_credential", "Store or replace a secret that agents can use through /v1/proxy/{name}/ but cannot read. Requires a cluster key.", Operate,
			func(ctx context.Context, in putCredential) (api.Credential, error) {
				c := in.Body.NewCredential
				c.Name, c.By = in.Name, actorName(ctx, c.By)
				return b.PutCredential(ctx, c)
			}),
		row("GET", "/v1/credentials", "list_credentials", "List credentials, without their secrets.", Operate, func(ctx context.Context, _ none) (api.CredentialList, error) { return b.Credentials(ctx) }),
		row("GET", "/v1/credentials/{name}", "get_credential", "Get a credential, without its secret.", Operate, func(ctx context.Context, in credentialName) (api.Credential, error) {
			return b.Credential(ctx, in.Name)
		}),
		row("DELETE", "/v1/credentials/{name}", "remove_credential", "Delete a credential.", Operate, func(ctx context.Context, in credentialName) (none, error) {
			return none{}, b.RemoveCredential(ctx, in.Name, actorName(ctx, ""))
		}),
	}
}
