<?php
// phpredis, with only a host and a port, counts each number once until the input ends. primary_port.rs reads the lines.
// php counting_writer.php PORT

$client = null;
for ($number = 0; ; $number++) {
    [$input, $none] = [[STDIN], null];
    if (stream_select($input, $none, $none, 0, 1000)) {
        exit;
    }
    try {
        if ($client === null) {
            $client = new Redis();
            $client->connect('127.0.0.1', (int) $argv[1]);
        }
        $count = $client->hIncrBy(getenv('KEY'), "<$number>", 1);
        echo $count === false ? "error: {$client->getLastError()}\n" : "$number\n";
    } catch (RedisException $error) {
        echo "error: {$error->getMessage()}\n";
        // The next request of a PHP application would have a new object too.
        $client = null;
    }
}
