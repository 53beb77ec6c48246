# The driver for Sidekiq, and the file that its worker requires.
require "sidekiq"
require "socket"

$stdout.sync = true

class Note
  include Sidekiq::Job

  def perform(value) = $stdout.write("ran #{value}\n")
end

def serve(socket)
  socket.each_line do |line|
    socket.puts "ok #{Note.perform_async(line.split.last)}"
  rescue => error
    socket.puts "error #{error.inspect.dump}"
  end
end

unless Sidekiq.server?
  ENV["REDIS_URL"] = "redis://#{ARGV[2]}"
  listener = TCPServer.new("127.0.0.1", ARGV[0])
  puts "driver ready"
  loop { Thread.new(listener.accept) { |socket| serve(socket) } }
end
