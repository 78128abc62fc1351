<?php
// Uses the Sentinel client of Predis, which reads from replicas by default.
//
// usage: predis.php follow|read SENTINEL_PORT...
// follow: prints the port of the primary, writes until the primary changes, and prints the new port.
// read: prints the value of the key k as each of 20 new clients sees it.

require 'Predis/autoload.php';

function connect(): Predis\Client
{
    $sentinels = array_map(fn ($port) => "tcp://127.0.0.1:$port", array_slice($_SERVER['argv'], 2));
    return new Predis\Client($sentinels, ['replication' => 'sentinel', 'service' => 'mymaster']);
}

// Repeats a write until a server with another port than $old accepts it, and returns that port.
function writeUnless(Predis\Client $client, ?int $old): int
{
    while (true) {
        try {
            $client->mset(['a' => '1', 'b' => '2']);
            $port = (int) $client->getConnection()->getCurrent()->getParameters()->port;
            if ($port !== $old) {
                return $port;
            }
        } catch (Predis\CommunicationException) {
            // Any other exception, such as the one for an unknown master name, ends the script.
        }
        usleep(10000);
    }
}

if ($argv[1] === 'read') {
    for ($i = 0; $i < 20; $i++) {
        echo connect()->get('k') ?? 'missing', "\n";
    }
} else {
    $client = connect();
    $first = writeUnless($client, null);
    echo $first, "\n";
    echo writeUnless($client, $first), "\n";
}
