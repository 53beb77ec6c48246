<?php
// Symfony Messenger: php messenger_jobs.php URL work | php messenger_jobs.php URL TEXT...
//
// The worker records each job; for "kill PID", it kills that process first.
require "Symfony/Component/Messenger/autoload.php";
require "Symfony/Component/Messenger/Bridge/Redis/autoload.php";

use Symfony\Component\Messenger\Bridge\Redis\Transport\RedisTransportFactory;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\Handler\HandlersLocator;
use Symfony\Component\Messenger\MessageBus;
use Symfony\Component\Messenger\Middleware\HandleMessageMiddleware;
use Symfony\Component\Messenger\Transport\Serialization\PhpSerializer;
use Symfony\Component\Messenger\Worker;

final class Note
{
    public function __construct(public string $text) {}
}

["host" => $host, "port" => $port] = parse_url($argv[1]);
$texts = array_slice($argv, 2);
$transport = (new RedisTransportFactory())->createTransport(
    "redis://$host:$port/jobs", ["delete_after_ack" => true], new PhpSerializer()
);

if ($texts === ["work"]) {
    $store = new Redis();
    $store->connect($host, $port);
    $handle = function (Note $note) use ($store) {
        if (str_starts_with($note->text, "kill ")) {
            posix_kill((int) substr($note->text, 5), 9);
        }
        $store->rPush("notes", $note->text);
    };
    $handlers = new HandleMessageMiddleware(new HandlersLocator([Note::class => [$handle]]));
    (new Worker(["jobs" => $transport], new MessageBus([$handlers])))->run(["sleep" => 50_000]);
} else {
    foreach ($texts as $text) {
        $transport->send(new Envelope(new Note($text)));
    }
}
