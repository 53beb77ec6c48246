// Package driver turns the test's requests into calls of a library. programs.py describes the protocol.
package driver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

// Lease is the time after which a lock expires.
const Lease = 5 * time.Second

// Push is the source of the operation "script".
const Push = "return redis.call('RPUSH', KEYS[1], ARGV[1])"

// These errors have replies of their own.
var (
	ErrTaken   = errors.New("taken")
	ErrRevoked = errors.New("revoked")
)

// Operations has a function for each kind of request.
type Operations map[string]func(ctx context.Context, key, value string) (int64, error)

// Number converts the text of a request, or of a list's element.
func Number(text string) int64 {
	return Must(strconv.ParseInt(text, 10, 64))
}

// Must returns the value, or exits if there is an error.
func Must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// Run connects as the command line says, and serves requests until the process is killed.
func Run(connect func(kind string, addresses []string) Operations) {
	operations := connect(os.Args[2], os.Args[3:])
	listener := Must(net.Listen("tcp", "127.0.0.1:"+os.Args[1]))
	fmt.Println("driver ready")
	for {
		go serve(Must(listener.Accept()), operations)
	}
}

func serve(connection net.Conn, operations Operations) {
	defer connection.Close()
	for lines := bufio.NewScanner(connection); lines.Scan(); {
		words := strings.Fields(lines.Text())
		switch result, err := operations[words[0]](context.Background(), words[1], words[2]); err {
		case nil:
			fmt.Fprintln(connection, "ok", result)
		case ErrTaken, ErrRevoked:
			fmt.Fprintln(connection, err)
		default:
			fmt.Fprintf(connection, "error %q\n", err)
		}
	}
}
