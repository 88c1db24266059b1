# frozen_string_literal: true

# Action Cable with its default settings. tests/faults/whole_product/once/crew.rs explains the lines.
require 'logger'
require 'active_support/all'
require 'action_cable'

WORKLOAD = 'action-cable'
# How long the last message may take.
DRAIN_SECONDS = 10

def say(event, number)
  $stdout.syswrite("#{event} #{WORKLOAD} #{number}\n")
end

def now
  Process.clock_gettime(Process::CLOCK_MONOTONIC)
end

config = ActionCable::Server::Configuration.new
config.cable = { adapter: 'redis', url: ENV.fetch('REDIS_URL') }.with_indifferent_access
config.logger = Logger.new($stderr, level: :warn)
server = ActionCable::Server::Base.new(config: config)
channel = "#{ENV.fetch('PREFIX')}:#{WORKLOAD}"

# A pool of threads runs the callbacks, so their order says nothing.
arrivals = Queue.new
subscribed = Queue.new
server.pubsub.subscribe(channel, ->(message) { arrivals << Integer(message) }, -> { subscribed << true })
subscribed.pop

numbers = []
Thread.new do
  last = said = now
  loop do
    numbers << arrivals.pop
    if now - said >= 0.1
      say('pause', (1000 * (now - last)).round)
      said = now
    end
    last = now
  end
end

input = Thread.new { $stdin.read }
count = 0
until input.join(0.02)
  server.broadcast(channel, count)
  count += 1
end

deadline = now + DRAIN_SECONDS
sleep 0.05 while numbers.size < count && now < deadline
say('writes', count)
say('doubled', numbers.size - numbers.uniq.size)
say('lost', count - numbers.uniq.size)
