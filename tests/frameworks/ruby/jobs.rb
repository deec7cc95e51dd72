# The jobs for Sidekiq, which takes its address from REDIS_URL.

require "sidekiq"

class Note
  include Sidekiq::Worker

  def perform(number)
    Sidekiq.redis do |redis|
      redis.multi do |multi|
        multi.hincrby("runs:sidekiq", number, 1)
        multi.rpush("done:sidekiq", number)
      end
    end
  end
end

class FailOnce < Note
  sidekiq_retry_in { 1 }

  def perform(number)
    raise "the first try of this job fails" if Sidekiq.redis { |redis| redis.incr("tries:sidekiq") } == 1
    super
  end
end
