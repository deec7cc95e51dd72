# Sidekiq: jobs, two queues, retries, delays, statistics. ../drive.py describes the input and output.

require_relative "jobs"
require "sidekiq/api"

$stdout.sync = true
spawn("sidekiq", "--require", "./jobs.rb", "--queue", "urgent", "--queue", "default", in: File::NULL, out: :err)

Note.perform_bulk((0...100).map { |number| [number] })
FailOnce.perform_async(100)
Note.perform_in(1, 101)
Note.set(queue: "urgent").perform_async(102)
103.times { Sidekiq.redis { |redis| redis.blpop("done:sidekiq", timeout: 120) } or raise "a job has not run" }
stats = Sidekiq::Stats.new
counts = [stats.enqueued, stats.retry_size, stats.scheduled_size, stats.dead_size, stats.processes_size]
raise "unexpected statistics: #{counts}" unless counts == [0, 0, 0, 0, 1]

puts "ok"
$stdin.each_line do |line|
  Note.perform_async(Integer(line))
  puts "ok"
rescue => error
  puts error.message.inspect
end
