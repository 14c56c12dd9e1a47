// One contender with go-zookeeper's Lock: HOST:PORT. See test_pairs.py for the conversation.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/go-zookeeper/zk"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	connection, _, err := zk.Connect(os.Args[1:2], 40*time.Second, zk.WithLogInfo(false))
	must(err)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		lock := zk.NewLock(connection, lines.Text(), zk.WorldACL(zk.PermAll))
		must(lock.Lock())
		fmt.Println("held")
		lines.Scan()
		must(lock.Unlock())
		fmt.Println("released")
	}
}
