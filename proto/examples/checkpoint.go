// Opens a checkpoint with Go's stock note package, and prints its origin, size and root.
//
//	go run checkpoint.go tlog-policy.txt < checkpoint
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"golang.org/x/mod/sumdb/note"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: checkpoint POLICY < CHECKPOINT")
	}
	var keys []note.Verifier
	for _, line := range strings.Split(string(must(os.ReadFile(os.Args[1]))), "\n") {
		if words := strings.Fields(line); len(words) > 1 && words[0] == "log" {
			keys = append(keys, must(note.NewVerifier(words[1])))
		}
	}
	checkpoint := must(note.Open(must(io.ReadAll(os.Stdin)), note.VerifierList(keys...)))
	fmt.Print(checkpoint.Text)
}
