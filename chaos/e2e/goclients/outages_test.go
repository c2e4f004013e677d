package goclients

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	_ "github.com/lib/pq"
	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// caller makes one request to the service at addr.
type caller func(ctx context.Context, addr string) error

func postgresURL(addr string) string {
	return "postgres://ann:secret@" + addr + "/shop?sslmode=disable"
}

func callPgx(ctx context.Context, addr string) error {
	conn, err := pgconn.Connect(ctx, postgresURL(addr))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return conn.Exec(ctx, "select 1").Close()
}

func callSQL(ctx context.Context, driver, source string) error {
	db, err := sql.Open(driver, source)
	if err != nil {
		return err
	}
	defer db.Close()
	_, err = db.ExecContext(ctx, "select 1")
	return err
}

func callPq(ctx context.Context, addr string) error {
	return callSQL(ctx, "postgres", postgresURL(addr))
}

func callMySQL(ctx context.Context, addr string) error {
	return callSQL(ctx, "mysql", "ann:secret@tcp("+addr+")/shop")
}

func callRedis(ctx context.Context, addr string) error {
	c := redis.NewClient(&redis.Options{Addr: addr, MaxRetries: -1, DialerRetries: 1, Protocol: 2})
	defer c.Close()
	return c.Get(ctx, "cart").Err()
}

func callGRPC(ctx context.Context, addr string) error {
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Invoke(ctx, "/shop.Shop/Order", &emptypb.Empty{}, &emptypb.Empty{})
}

// callAWS loads no configuration, so the client contacts nothing but addr.
func callAWS(retryTokens uint) caller {
	return func(ctx context.Context, addr string) error {
		retryer := retry.NewStandard(func(o *retry.StandardOptions) {
			o.Backoff = retry.BackoffDelayerFunc(func(int, error) (time.Duration, error) { return 0, nil })
			o.RateLimiter = ratelimit.NewTokenRateLimit(retryTokens)
		})
		static := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}, nil
		})
		c := sqs.New(sqs.Options{Region: "us-east-1", BaseEndpoint: new("http://" + addr), Credentials: static, Retryer: retryer})
		_, err := c.ListQueues(ctx, nil)
		return err
	}
}

func callMCP(ctx context.Context, addr string) error {
	c := mcp.NewClient(&mcp.Implementation{Name: "agent"}, nil)
	session, err := c.Connect(ctx, &mcp.StreamableClientTransport{Endpoint: "http://" + addr}, nil)
	if err != nil {
		return err
	}
	defer session.Close()
	_, err = session.CallTool(ctx, &mcp.CallToolParams{Name: "order"})
	return err
}

func withTimeout(call caller) caller {
	return func(ctx context.Context, addr string) error {
		ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		return call(ctx, addr)
	}
}

// afterRefusal resembles a name such as localhost, whose server listens on only one of its addresses.
func afterRefusal(s server) server {
	return func(t *testing.T) string {
		addr := s(t)
		return refusing(t) + "," + addr
	}
}

var clientErrors = map[string]struct {
	call   caller
	server server
	outage bool
}{
	"pgx refused":                   {callPgx, refusing, true},
	"pgx closed":                    {callPgx, closing, true},
	"pgx silent":                    {withTimeout(callPgx), silent, true},
	"pgx starting":                  {callPgx, postgresRejectsLogin("57P03"), true},
	"pgx too many connections":      {callPgx, postgresRejectsLogin("53300"), true},
	"pgx shutdown":                  {callPgx, postgresRejectsQuery("FATAL", "57P01"), true},
	"pgx password":                  {callPgx, postgresRejectsLogin("28P01"), false},
	"pgx password at other address": {callPgx, afterRefusal(postgresRejectsLogin("28P01")), false},
	"pgx constraint":                {callPgx, postgresRejectsQuery("ERROR", "23505"), false},
	"pgx wrong parameter count":     {callPgx, postgresRejectsQuery("ERROR", "08P01"), false},

	"pq refused":  {callPq, refusing, true},
	"pq starting": {callPq, postgresRejectsLogin("57P03"), true},
	"pq shutdown": {callPq, postgresRejectsQuery("FATAL", "57P01"), true},
	"pq password": {callPq, postgresRejectsLogin("28P01"), false},
	"pq syntax":   {callPq, postgresRejectsQuery("ERROR", "42601"), false},

	"mysql refused":              {callMySQL, refusing, true},
	"mysql too many connections": {callMySQL, mysqlRejects(1040), true},
	"mysql shutdown":             {callMySQL, mysqlRejects(1053), true},
	"mysql password":             {callMySQL, mysqlRejects(1045), false},
	"mysql constraint":           {callMySQL, mysqlRejects(1062), false},

	"redis refused":      {callRedis, refusing, true},
	"redis loading":      {callRedis, redisRejects("LOADING Redis is loading the dataset in memory"), true},
	"redis cluster down": {callRedis, redisRejects("CLUSTERDOWN The cluster is down"), true},
	"redis full":         {callRedis, redisRejects("ERR max number of clients reached"), true},
	"redis password":     {callRedis, redisRejects("WRONGPASS invalid username-password pair"), false},
	"redis type":         {callRedis, redisRejects("WRONGTYPE Operation against a key"), false},

	"grpc refused":         {callGRPC, refusing, true},
	"grpc closed":          {callGRPC, closing, true},
	"grpc silent":          {withTimeout(callGRPC), silent, true},
	"grpc unavailable":     {callGRPC, grpcRejects(codes.Unavailable), true},
	"grpc invalid":         {callGRPC, grpcRejects(codes.InvalidArgument), false},
	"grpc unauthenticated": {callGRPC, grpcRejects(codes.Unauthenticated), false},

	"aws refused":         {callAWS(500), refusing, true},
	"aws closed":          {callAWS(500), closing, true},
	"aws silent":          {withTimeout(callAWS(500)), silent, true},
	"aws 503":             {callAWS(500), responding(503, "{}"), true},
	"aws no retry tokens": {callAWS(0), responding(503, "{}"), true},
	"aws throttled":       {callAWS(500), responding(400, `{"__type":"ThrottlingException"}`), true},
	"aws invalid":         {callAWS(500), responding(400, `{"__type":"ValidationException"}`), false},
	"aws denied":          {callAWS(500), responding(403, `{"__type":"AccessDenied"}`), false},

	"mcp refused":      {callMCP, refusing, true},
	"mcp closed":       {callMCP, closing, true},
	"mcp 503":          {callMCP, responding(503, ""), true},
	"mcp 401":          {callMCP, responding(401, ""), false},
	"mcp call 503":     {callMCP, mcpRejectsCall(503), true},
	"mcp call 403":     {callMCP, mcpRejectsCall(403), false},
	"mcp unknown tool": {callMCP, mcpRejectsCall(0), false},
}

// newApp returns an app for the in-memory cluster.
func newApp(t *testing.T, cfg durable.Config) *durable.App {
	cfg.Connection = client.Connection{URLs: []string{"unix:" + t.TempDir() + "/absent"}, Logger: slog.New(slog.DiscardHandler)}
	app, err := durable.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return app
}

func TestStepWaitsOnlyForOutages(t *testing.T) {
	for name, test := range clientErrors {
		t.Run(name, func(t *testing.T) {
			failure := test.call(t.Context(), test.server(t))
			if failure == nil {
				t.Fatal("the call has succeeded")
			}
			calls := 0
			order := durable.Task(newApp(t, durable.Config{OutageWait: 10 * time.Minute}), "place:order", func(ctx context.Context, _ any) (bool, error) {
				return durable.Do(ctx, "store", func(context.Context) (bool, error) {
					calls++
					if calls < 5 {
						return false, fmt.Errorf("storing: %w", failure)
					}
					return true, nil
				})
			}, durable.Retries(0))
			if waited, _ := durabletest.New(t.Context(), order, nil).Result(); waited != test.outage {
				t.Errorf("%T %q: got outage %v, want %v", failure, failure, waited, test.outage)
			}
		})
	}
}

// A server that stops closes its connections, which has no code, and then refuses the next try.
func TestRestartIsOutlasted(t *testing.T) {
	for name, call := range map[string]caller{"mysql": callMySQL, "redis": callRedis} {
		closed, refused := call(t.Context(), closing(t)), call(t.Context(), refusing(t))
		outcomes := []error{closed, closed, refused, refused, refused, nil}
		order := durable.Task(newApp(t, durable.Config{OutageWait: 10 * time.Minute}), "place:order", func(ctx context.Context, _ any) (any, error) {
			return durable.Do(ctx, "store", func(context.Context) (any, error) {
				err := outcomes[0]
				outcomes = outcomes[1:]
				return nil, err
			})
		}, durable.Retries(0))
		if _, err := durabletest.New(t.Context(), order, nil).Result(); err != nil || len(outcomes) > 0 {
			t.Errorf("%s: got %v with %d calls left, want a completed task", name, err, len(outcomes))
		}
	}
}

// The reference names these errors as the ones that need IsOutage.
func TestClosedConnectionsWithoutATypeOrCode(t *testing.T) {
	for want, call := range map[error]caller{mysql.ErrInvalidConn: callMySQL, io.EOF: callRedis} {
		if err := call(t.Context(), closing(t)); !errors.Is(err, want) {
			t.Errorf("got %T %q, want %q", err, err, want)
		}
	}
}
