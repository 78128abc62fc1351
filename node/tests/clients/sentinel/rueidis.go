// Follows a failover with the Sentinel client of rueidis, with its default options.
//
// usage: rueidis SENTINEL_PORT...
// Prints the port of the primary, writes until the primary changes, and prints the new port.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"regexp"
	"time"

	"github.com/redis/rueidis"
)

var tcpPort = regexp.MustCompile(`tcp_port:(\d+)`)

func connect(replicaOnly bool) rueidis.Client {
	option := rueidis.ClientOption{ReplicaOnly: replicaOnly}
	option.Sentinel.MasterSet = "mymaster"
	for _, port := range os.Args[1:] {
		option.InitAddress = append(option.InitAddress, "127.0.0.1:"+port)
	}
	client, err := rueidis.NewClient(option)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

// write returns the port of the server that has accepted a write, or "" if it has failed.
func write(client rueidis.Client) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	set, info := client.B().Set().Key("a").Value("1").Build(), client.B().Info().Build()
	replies := client.DoMulti(ctx, set, info)
	text, err := replies[1].ToString()
	if err != nil || replies[0].Error() != nil {
		return ""
	}
	return tcpPort.FindStringSubmatch(text)[1]
}

// writeUnless repeats a write until a server with another port than old accepts it.
func writeUnless(client rueidis.Client, old string) string {
	for {
		if port := write(client); port != "" && port != old {
			return port
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func main() {
	primary := connect(false)
	first := writeUnless(primary, "")
	fmt.Println(first)
	second := writeUnless(primary, first)
	// The former primary is now listed as a replica that is down, and must never be chosen.
	for range 20 {
		connect(true).Close()
	}
	fmt.Println(second)
}
