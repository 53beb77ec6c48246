import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.Scanner;

/** Turns the test's requests into calls of a library. programs.py describes the protocol. */
abstract class Driver {
    static final long LEASE_MS = 5000;
    static final String PUSH = "return redis.call('RPUSH', KEYS[1], ARGV[1])";
    static final String UNLOCK =
        "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0";

    abstract void connect(String kind, List<String> addresses);

    abstract long push(String key, String value);

    abstract boolean lock(String key, String token);

    abstract void unlock(String key, String token);

    /** Runs one of the operations that only the tests of the proxy send. */
    long other(String operation, String key, String value) {
        throw new UnsupportedOperationException(operation);
    }

    void run(String[] arguments) throws IOException {
        connect(arguments[1], List.of(arguments).subList(2, arguments.length));
        int port = Integer.parseInt(arguments[0]);
        try (var listener = new ServerSocket(port, 0, InetAddress.getByName("127.0.0.1"))) {
            System.out.println("driver ready");
            while (true) {
                Socket socket = listener.accept();
                new Thread(() -> serve(socket)).start();
            }
        }
    }

    private void serve(Socket socket) {
        try (socket) {
            var words = new Scanner(socket.getInputStream());
            var replies = new PrintStream(socket.getOutputStream());
            while (words.hasNext()) {
                replies.print(call(words.next(), words.next(), words.next()) + "\n");
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private String call(String operation, String key, String value) {
        try {
            return switch (operation) {
                case "push" -> "ok " + push(key, value);
                case "lock" -> lock(key, value) ? "ok" : "taken";
                case "unlock" -> {
                    unlock(key, value);
                    yield "ok";
                }
                default -> "ok " + other(operation, key, value);
            };
        } catch (RuntimeException error) {
            return "error " + error.toString().replaceAll("\\s", " ");
        }
    }
}
