// The code of the manual's page on NestJS.

import type {
  ArgumentsHost,
  INestApplication,
  MiddlewareConsumer,
  NestModule,
  Type,
} from "@nestjs/common";
import { Body, Catch, Controller, Module, Next, Post, Req, Res } from "@nestjs/common";
import { APP_FILTER, BaseExceptionFilter, NestFactory } from "@nestjs/core";
import type { NextFunction, Request, Response } from "express";
import { Handfast, type Pool, ProblemError } from "handfast";
import { type Handler, errorHandler, idempotency, steps } from "handfast/express";
import { DataSource } from "typeorm";

@Controller("orders")
export class OrdersController {
  constructor(
    private readonly hf: Handfast,
    private readonly dataSource: DataSource,
  ) {}

  @Post()
  async create(@Body("id") id: number): Promise<{ id: number }> {
    await this.hf.withLock(`order/${id}`, { waitMs: 0 }, () =>
      this.hf.retry(`order-${id}`, async (tx) => {
        await tx.join("db", this.dataSource);
        await this.dataSource.getRepository("item").save({ id });
        await tx.startSaga("shipping", { gid: `shipping-${id}`, input: { id } });
      }),
    );
    return { id };
  }
}

@Controller("parcels")
export class ParcelsController {
  private readonly handler: Handler;

  constructor(dataSource: DataSource) {
    const { master: pool } = dataSource.driver as unknown as { master: Pool };
    const step = steps({ pool, secret: process.env.SIGNING_SECRET ?? "" });
    this.handler = step.handler<{ id: number }>(({ body }) =>
      dataSource.getRepository("parcel").save({ item: body.id }),
    );
  }

  @Post()
  create(@Req() request: Request, @Res() response: Response, @Next() next: NextFunction): void {
    this.handler(request, response, next);
  }
}

@Catch(ProblemError)
export class RetryFilter extends BaseExceptionFilter {
  override catch(error: ProblemError, host: ArgumentsHost): void {
    const http = host.switchToHttp();
    errorHandler()(error, http.getRequest(), http.getResponse(), () => super.catch(error, host));
  }
}

@Module({
  controllers: [OrdersController, ParcelsController],
  providers: [
    { provide: Handfast, useFactory: () => new Handfast() },
    { provide: APP_FILTER, useClass: RetryFilter },
  ],
})
export class OrdersModule implements NestModule {
  constructor(private readonly hf: Handfast) {}

  configure(consumer: MiddlewareConsumer): void {
    const rules = [{ route: "POST /orders", ifUnknown: "run" }] as const;
    const keys = idempotency(this.hf, { service: "orders", caller: ["x-api-key"], rules });
    consumer.apply(keys).forRoutes(OrdersController);
  }
}

export async function createApp(AppModule: Type): Promise<INestApplication> {
  const app = await NestFactory.create(AppModule, { rawBody: true });
  return app;
}
