# Sidekiq with its default settings. `sidekiq -r` runs this file as the worker, and `ruby` as the producer.
# tests/faults/whole_product/applications.rs reads the lines.

require "sidekiq"

$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.redis = { url: ENV.fetch("REDIS_URL"), ssl_params: { ca_file: ENV.fetch("REDIS_CA") } }

class Note
  include Sidekiq::Worker

  def perform(number)
    $stdout.write("done #{number}\n")
  end
end

unless Sidekiq.server?
  0.step do |number|
    began_ms = (Time.now.to_f * 1000).to_i
    begin
      Note.perform_async(number)
      $stdout.write("pushed #{number} #{began_ms}\n")
    rescue StandardError => e
      warn "#{number}: #{e.inspect}"
    end
    sleep 0.1
  end
end
