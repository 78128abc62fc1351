# Sidekiq on a cluster of any size, through the proxy.
#
# usage: ruby sidekiq_jobs.rb [URL] [-]           apt install ruby-sidekiq
#
# Sidekiq's transactions and pops have keys without a common hash tag, so it needs the URL of an
# unsharded database. The default is redis://127.0.0.1:6380. With `-`, the program runs one round
# for each line of its input, which has the first of 20 numbers.
#
# A primary's crash can lose the jobs that no replica has received yet.

require "securerandom"
require "sidekiq"

# Sidekiq stores no results, so each job appends its own to a list.
class Square
  include Sidekiq::Worker

  def perform(number, results)
    Sidekiq.redis { |redis| redis.rpush(results, number * number) }
  end
end

def add_up_squares(numbers)
  results = "results:#{SecureRandom.uuid}"
  numbers.each { |number| Square.set(queue: number.even? ? "even" : "odd").perform_async(number, results) }
  numbers.sum do
    _, square = Sidekiq.redis { |redis| redis.blpop(results, timeout: 120) }
    Integer(square || abort("a job has not finished"))
  end
end

if $PROGRAM_NAME == __FILE__
  ENV["REDIS_URL"] = ARGV.fetch(0, "redis://127.0.0.1:6380")
  $stdout.sync = true
  worker = spawn("sidekiq", "-r", File.expand_path(__FILE__), "-q", "even", "-q", "odd", in: File::NULL, out: :err)
  begin
    (ARGV[1] == "-" ? $stdin : ["0"]).each do |line|
      first = Integer(line)
      puts "The squares add up to #{add_up_squares(first...first + 20)}."
    end
  ensure
    Process.kill("TERM", worker)
    Process.wait(worker)
  end
end
