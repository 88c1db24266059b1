# frozen_string_literal: true

# redis-rb, which resends a write after a second without a reply. tests/faults/whole_product/once/crew.rs explains the lines.
require 'redis'

WORKLOAD = 'redis-rb'
THREADS = 8
# Debian's version 4 gets the timeout that later ones have by default. RUBYLIB can name a later one.
OPTIONS = Redis::VERSION.to_i < 5 ? { timeout: 1 } : {}

def say(event, number)
  $stdout.syswrite("#{event} #{WORKLOAD} #{number}\n")
end

def now
  Process.clock_gettime(Process::CLOCK_MONOTONIC)
end

def count_up(key, input)
  redis = Redis.new(url: ENV.fetch('REDIS_URL'), **OPTIONS)
  count = 0
  last = said = now
  while input.alive?
    redis.incr(key)
    count += 1
    if now - said >= 0.1
      say('pause', (1000 * (now - last)).round)
      said = now
    end
    last = now
  end

  stored = Integer(redis.get(key))
  say('writes', count)
  say('doubled', [stored - count, 0].max)
  say('lost', [count - stored, 0].max)
end

Thread.abort_on_exception = true
input = Thread.new { $stdin.read }
Array.new(THREADS) { |number| Thread.new { count_up("#{ENV.fetch('PREFIX')}:#{WORKLOAD}:#{number}", input) } }.each(&:join)
