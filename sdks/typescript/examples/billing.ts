// Stands for the library of a provider, in the manual's order.

export async function sendInvoice(amount: number, reference: string): Promise<void> {
  console.log(`invoice ${amount} ${reference}`);
}

export async function voidInvoice(reference: string): Promise<void> {
  console.log(`void ${reference}`);
}

export const provider = {
  async charge(card: string, amount: string, call: { key: string; signal: AbortSignal }) {
    call.signal.throwIfAborted();
    return `charged ${amount} to ${card}`;
  },
  async refund(key: string): Promise<void> {
    console.log(`refund ${key}`);
  },
};
