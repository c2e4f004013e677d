package causes

// The errors of database, RPC and cloud clients are recognized by their types and codes. The SDK imports none of those
// clients. It passes only constants to MethodByName, because a variable would keep the linker from removing unused methods.

import (
	"context"
	"database/sql/driver"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/outage"
)

const (
	grpcDeadlineExceeded = 4
	grpcUnavailable      = 14
	grpcErrorType        = "status.Error"
	mcpRejected          = -32005 // by the transport
)

var (
	postgresUnavailable = []string{
		"08000", "08001", "08003", "08004", "08006", "08007", // the connection has failed
		"53300",                            // too many connections
		"57P01", "57P02", "57P03", "57P05", // shutdown, crash, start, idle session
	}
	postgresWrongLogin = []string{"28P01", "3D000"} // password, database

	mysqlUnavailable = []uint16{
		1040, 1203, // too many connections
		1053, 1927, 4031, // shutdown, killed connection, idle session
		1158, 1159, 1160, 1161, // network errors
		2002, 2003, 2006, 2013, // a proxy has no connection to the server
	}
	awsUnavailable = []string{
		"BandwidthLimitExceeded", "EC2ThrottledException", "PriorRequestNotComplete", "ProvisionedThroughputExceededException",
		"RequestLimitExceeded", "RequestThrottled", "RequestThrottledException", "RequestTimeout", "RequestTimeoutException",
		"SlowDown", "ThrottledException", "Throttling", "ThrottlingException", "TooManyRequestsException",
	}
)

// clientFault returns the first fault that a client reports in err or its causes.
func clientFault(err error) outage.Fault {
	for e := range All(err) {
		if isUnavailable(e) {
			return outage.ConnectionFailed
		}
		if isClientTimeout(e) {
			return outage.ResponseTimeout
		}
	}
	return outage.NoFault
}

func isUnavailable(err error) bool {
	name, v := structOf(err)
	switch name {
	case "":
		return false
	case "pgconn.ConnectError", "pgconn.pgconnError":
		return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	case "mysql.MySQLError":
		number, _ := field[uint16](v, "Number")
		return slices.Contains(mysqlUnavailable, number)
	case "proto.LoadingError", "proto.ClusterDownError", "proto.MasterDownError", "proto.TryAgainError", "proto.MaxClientsError",
		"proto.NoReplicasError", "proto.ReadOnlyError":
		_, isRedis := err.(interface{ RedisError() })
		return isRedis
	case grpcErrorType:
		return grpcCode(err) == grpcUnavailable
	}
	if aws, ok := err.(interface{ ErrorCode() string }); ok && slices.Contains(awsUnavailable, aws.ErrorCode()) {
		return true
	}
	return err == driver.ErrBadConn || slices.Contains(postgresUnavailable, sqlState(err)) || isTransientMCPStatus(err)
}

func isClientTimeout(err error) bool {
	switch name, _ := structOf(err); name {
	case "pgconn.errTimeout", "smithy.CanceledError":
		return errors.Is(err, context.DeadlineExceeded)
	case grpcErrorType:
		return grpcCode(err) == grpcDeadlineExceeded
	}
	return false
}

// isTransientMCPStatus reports a 429 or 5xx from an MCP server. The client keeps no status, but it joins every other
// rejection with its cause.
func isTransientMCPStatus(err error) bool {
	name, v := structOf(errors.Unwrap(err))
	if name != "jsonrpc2.WireError" {
		return false
	}
	code, _ := field[int64](v, "Code")
	return code == mcpRejected
}

// isWrongLogin reports whether a server has rejected the login. pgx joins that with the errors of the host's other addresses.
func isWrongLogin(err error) bool {
	for e := range All(err) {
		if slices.Contains(postgresWrongLogin, sqlState(e)) {
			return true
		}
	}
	return false
}

func isBedrockCall(err error) bool {
	for e := range All(err) {
		if name, v := structOf(e); name == "smithy.OperationError" {
			service, _ := field[string](v, "ServiceID")
			return strings.HasPrefix(service, "Bedrock")
		}
	}
	return false
}

func sqlState(err error) string {
	if postgres, ok := err.(interface{ SQLState() string }); ok && reflect.Indirect(reflect.ValueOf(err)).IsValid() {
		return postgres.SQLState()
	}
	return ""
}

// grpcCode returns err.GRPCStatus().Code(), or 0. No interface can name their result types without an import.
func grpcCode(err error) uint64 {
	status := resultOf(reflect.ValueOf(err).MethodByName("GRPCStatus"))
	if status.Kind() != reflect.Pointer {
		return 0
	}
	code := resultOf(status.MethodByName("Code"))
	if !code.CanUint() {
		return 0
	}
	return code.Uint()
}

// resultOf calls a method that has no parameters and one result. For any other, it returns the zero Value.
func resultOf(method reflect.Value) reflect.Value {
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return reflect.Value{}
	}
	return method.Call(nil)[0]
}

// structOf returns the struct behind err and its name, such as "pgconn.PgError". Without one, the name is empty.
func structOf(err error) (string, reflect.Value) {
	v := reflect.Indirect(reflect.ValueOf(err))
	if v.Kind() != reflect.Struct {
		return "", v
	}
	return v.Type().String(), v
}
